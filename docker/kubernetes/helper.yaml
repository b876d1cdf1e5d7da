# The operator's helper of protected runs. Run exactly one, and never restore its volume from a backup or a snapshot:
# a helper that forgets an answer can give a second one.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fedbus-helper
spec:
  replicas: 1
  serviceName: fedbus-helper
  selector: { matchLabels: { app: fedbus, role: helper } }
  template:
    metadata: { labels: { app: fedbus, role: helper } }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        # Otherwise each start would open the private key to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: helper
          image: fedbus
          args: ["fedbus", "helper", "--name", "own", "--folder", "/var/lib/fedbus/own"]
          envFrom:
            - secretRef: { name: fedbus-helper }
          env:
            - { name: FEDBUS_GATEWAY_URL, value: "http://fedbus-gateway" }
            - { name: FEDBUS_LOCAL_HOST, value: fedbus-gateway }
            - { name: FEDBUS_LOG_JSON, value: "1" }
          resources: { requests: { cpu: 50m, memory: 256Mi }, limits: { memory: 2Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } }
          volumeMounts:
            - { name: keys, mountPath: /var/lib/fedbus }
            - { name: scratch, mountPath: /tmp }
      volumes: [{ name: scratch, emptyDir: {} }]
  volumeClaimTemplates:
    - metadata: { name: keys }
      spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: 2Gi } } }
