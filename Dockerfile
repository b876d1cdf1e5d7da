# One image for every part of fedbus; `--target browser` adds Chromium for headless browser clients.
# Choose other base images with --build-arg PYTHON_BASE (Python 3.11 to 3.14 with pip) and NODE_BASE (Node 20.19, npm).
ARG PYTHON_BASE=python:3.11-slim-bookworm
ARG NODE_BASE=node:20-bookworm-slim

FROM ${NODE_BASE} AS page
WORKDIR /page
COPY browser_client/package.json browser_client/package-lock.json browser_client/.npmrc ./
RUN npm ci --no-audit --no-fund
COPY browser_client/ ./
COPY LICENSE /LICENSE
RUN npm run build

FROM ${PYTHON_BASE} AS packages
WORKDIR /build
COPY pyproject.toml constraints.txt README.md LICENSE ./
COPY .ci/requirements.py .ci/
# Without a source there is nothing of fedbus itself to install but its command: a changed source fetches nothing again.
RUN python -m venv --without-pip /opt/fedbus \
 && python .ci/requirements.py > requirements.txt \
 && pip --python /opt/fedbus/bin/python install --no-cache-dir --disable-pip-version-check -c constraints.txt -r requirements.txt \
 && pip --python /opt/fedbus/bin/python install --no-cache-dir --disable-pip-version-check --no-deps . \
 && find /opt/fedbus -type d \( -name tests -o -path '*/onnx/backend/test' \) -prune -exec rm -r {} +

FROM ${PYTHON_BASE} AS fedbus
RUN groupadd --gid 1000 fedbus \
 && useradd --uid 1000 --gid fedbus --home-dir /var/lib/fedbus --no-create-home --shell /usr/sbin/nologin fedbus \
 && install --directory --owner fedbus --group fedbus /var/lib/fedbus
COPY --from=packages /opt/fedbus /opt/fedbus
COPY bus/ /app/bus/
COPY agents/ /app/agents/
COPY artifacts/ /app/artifacts/
COPY data/ /app/data/
COPY fedbus/ /app/fedbus/
COPY README.md /app/manual/
COPY docs/ /app/manual/docs/
COPY --from=page /page/dist /app/browser_client/dist/
ENV PATH=/opt/fedbus/bin:$PATH PYTHONPATH=/app PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
# There is no git here: a digest of the source tells one version from another in `fedbus --version` and in metrics.
RUN digest=$(find /app -type f | LC_ALL=C sort | xargs sha256sum | sha256sum | cut -c1-9) \
 && sed -i "s/^Version: .*/Version: 0.3.0+source.$digest/" /opt/fedbus/lib/python*/site-packages/fedbus-*.dist-info/METADATA
RUN PYTHONDONTWRITEBYTECODE= python -m compileall -q /app
USER fedbus
WORKDIR /var/lib/fedbus
ENTRYPOINT ["python", "-m"]
CMD ["fedbus.agents.tools.cli", "--help"]

FROM fedbus AS browser
USER root
# Chromium's own sandbox needs rights that a container without privileges does not get; here the container is the sandbox.
RUN mkdir -p /etc/chromium.d \
 && echo 'export CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"' > /etc/chromium.d/in-a-container \
 && apt-get update \
 && apt-get install -y --no-install-recommends chromium \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/apt /var/log/dpkg.log
USER fedbus
