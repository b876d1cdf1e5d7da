# What every part of fedbus is told; docs/reference/settings.md has all variables.
apiVersion: v1
kind: ConfigMap
metadata:
  name: fedbus-settings
data:
  NATS_URL: nats://fedbus-nats-0.fedbus-nats:4222,nats://fedbus-nats-1.fedbus-nats:4222,nats://fedbus-nats-2.fedbus-nats:4222
  FEDBUS_REPLICAS: "3"
  FEDBUS_LOG_JSON: "1"
  FEDBUS_METRICS_HOST: 0.0.0.0
  FEDBUS_METRICS_PORT: "9100"
  FEDBUS_GATEWAY_HOSTS: '["fedbus-gateway", "fedbus.example.org"]'
  # Other sites whose pages may take part, such as https://shop.example.
  FEDBUS_GATEWAY_ORIGINS: ""
