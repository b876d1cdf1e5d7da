# Two gateways, and one name for both.
apiVersion: v1
kind: Service
metadata:
  name: fedbus-gateway
spec:
  selector: { app: fedbus, role: gateway }
  ports: [{ name: page, port: 80, targetPort: page }]
  # Whoever lost its connection finds its task and the upload of it where it was.
  sessionAffinity: ClientIP
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fedbus-gateway
spec:
  replicas: 2
  selector: { matchLabels: { app: fedbus, role: gateway } }
  template:
    metadata: { labels: { app: fedbus, role: gateway } }
    spec:
      # A service of this name would set FEDBUS_GATEWAY_PORT to something else than a port.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 15
      securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: gateway
          image: fedbus
          args: ["fedbus.agents.gateway"]
          envFrom:
            - configMapRef: { name: fedbus-settings }
            - secretRef: { name: fedbus-gateway }
          env:
            - { name: FEDBUS_GATEWAY_HOST, value: 0.0.0.0 }
            - { name: FEDBUS_GATEWAY_SPOOL_DIR, value: /var/lib/fedbus/spool }
          ports: [{ name: page, containerPort: 8700 }]
          startupProbe: { httpGet: { path: /healthz, port: page }, periodSeconds: 2, failureThreshold: 60 }
          livenessProbe: { httpGet: { path: /healthz, port: page }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: page }, timeoutSeconds: 5 }
          resources: { requests: { cpu: 200m, memory: 512Mi }, limits: { memory: 2Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } }
          volumeMounts:
            - { name: scratch, mountPath: /tmp, subPath: tmp }
            - { name: scratch, mountPath: /var/lib/fedbus, subPath: home }
      # Unfinished uploads outlive the container, but not the pod.
      volumes: [{ name: scratch, emptyDir: {} }]
