# For check.py, which needs no registry: these stages stand for the official images of the same names.
FROM localhost/fedbus AS programs
USER root
WORKDIR /
# Alpine's wget is that of BusyBox.
RUN apt-get update \
 && RUNLEVEL=1 apt-get install -y --no-install-recommends busybox haproxy \
 && ln -s "$(command -v busybox)" /usr/local/bin/wget

FROM programs AS nats
ENTRYPOINT ["nats-server"]

FROM programs AS haproxy
STOPSIGNAL SIGUSR1
ENTRYPOINT ["haproxy", "-W", "-db"]
CMD ["-f", "/usr/local/etc/haproxy/haproxy.cfg"]
