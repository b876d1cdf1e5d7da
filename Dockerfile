# One image for every part of fedbus; `--target browser` adds Chromium for headless browser clients.
# Choose other base images with --build-arg PYTHON_BASE (Python 3.14 with pip) and NODE_BASE (Node and npm).
# --build-arg VERSION and REPOSITORY set the version and the labels: docs/project/releasing.md.
ARG PYTHON_BASE=python:3.14-slim-bookworm
ARG NODE_BASE=node:26-bookworm-slim

# The page contains wheels for Python in a tab, and Node's image has no pip.
FROM ${PYTHON_BASE} AS tab-wheels
COPY browser_client/python/download.py browser_client/python/requirements.txt /tab/
RUN python /tab/download.py /tab/wheels

FROM ${NODE_BASE} AS page
WORKDIR /page
COPY browser_client/package.json browser_client/package-lock.json browser_client/.npmrc ./
RUN npm ci --no-audit --no-fund
COPY browser_client/ ./
COPY --from=tab-wheels /tab/wheels python/build/wheels/
COPY LICENSE /LICENSE
RUN npm run build

FROM ${PYTHON_BASE} AS packages
WORKDIR /build
COPY pyproject.toml constraints.txt ./
COPY .ci/requirements.py .ci/
# The dependencies have a layer of their own, so a changed source does not fetch them again.
RUN python -m venv --without-pip /opt/fedbus \
 && python .ci/requirements.py > requirements.txt \
 && pip --python /opt/fedbus/bin/python install --no-cache-dir --disable-pip-version-check -c constraints.txt -r requirements.txt \
 && find /opt/fedbus -type d \( -name tests -o -path '*/onnx/backend/test' \) -prune -exec rm -r {} +

FROM packages AS installed
COPY setup.py README.md CHANGELOG.md SECURITY.md LICENSE ./
COPY release/ release/
COPY bus/ bus/
COPY agents/ agents/
COPY artifacts/ artifacts/
COPY data/ data/
COPY fedbus/ fedbus/
COPY docs/ docs/
COPY browser_client/licenses/ browser_client/licenses/
COPY --from=page /page/dist browser_client/dist/
# There is no git here. Without VERSION, the files' time and digest give the version: release/version.py.
ARG VERSION
RUN if [ -n "$VERSION" ]; then echo "Version: $VERSION" > PKG-INFO; fi \
 && pip --python /opt/fedbus/bin/python install --no-cache-dir --disable-pip-version-check --no-deps --root /staged .

FROM ${PYTHON_BASE} AS fedbus
RUN groupadd --gid 1000 fedbus \
 && useradd --uid 1000 --gid fedbus --home-dir /var/lib/fedbus --no-create-home --shell /usr/sbin/nologin fedbus \
 && install --directory --owner fedbus --group fedbus /var/lib/fedbus
COPY --from=packages /opt/fedbus /opt/fedbus
COPY --from=installed /staged/opt/fedbus /opt/fedbus
# Modules that an operator mounts in /app, such as a strategy, can be imported.
ENV PATH=/opt/fedbus/bin:$PATH PYTHONPATH=/app PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
ARG VERSION
ARG REPOSITORY
LABEL org.opencontainers.image.title="fedbus" \
      org.opencontainers.image.description="Federated learning on a message bus, with training in the browser" \
      org.opencontainers.image.licenses="MIT" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.source="$REPOSITORY"
USER fedbus
WORKDIR /var/lib/fedbus
ENTRYPOINT ["python", "-m"]
CMD ["fedbus", "--help"]

FROM fedbus AS browser
USER root
# Chromium's own sandbox needs rights that a container without privileges does not get; here the container is the sandbox.
RUN mkdir -p /etc/chromium.d \
 && echo 'export CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"' > /etc/chromium.d/in-a-container \
 && apt-get update \
 && apt-get install -y --no-install-recommends chromium \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/apt /var/log/dpkg.log
USER fedbus
