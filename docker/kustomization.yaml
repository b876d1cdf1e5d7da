# The cluster of compose.yaml for Kubernetes: kubernetes/README.md says which secrets it needs.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - kubernetes/settings.yaml
  - kubernetes/broker.yaml
  - kubernetes/agents.yaml
  - kubernetes/gateway.yaml
  - kubernetes/helper.yaml
configMapGenerator:
  - name: fedbus-nats
    files: [nats.conf]
