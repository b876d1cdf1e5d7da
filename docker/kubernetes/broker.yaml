# Three brokers that keep every stream on each, and the job that makes the streams.
apiVersion: v1
kind: Service
metadata:
  name: fedbus-nats
spec:
  clusterIP: None
  # Brokers find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: fedbus, role: nats }
  ports:
    - { name: clients, port: 4222 }
    - { name: routes, port: 6222 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fedbus-nats
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: fedbus, role: nats } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fedbus-nats
spec:
  replicas: 3
  serviceName: fedbus-nats
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: fedbus, role: nats } }
  template:
    metadata: { labels: { app: fedbus, role: nats } }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: { type: RuntimeDefault } }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: fedbus, role: nats } }
      containers:
        - name: nats
          image: nats:2.15.1-alpine
          args: ["-c", "/etc/nats/nats.conf", "--name", "$(POD_NAME)"]
          env: [{ name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }]
          ports:
            - { name: clients, containerPort: 4222 }
            - { name: routes, containerPort: 6222 }
          # One that only waits for the others is alive; one that reads a long store takes its time.
          startupProbe:
            exec: { command: [wget, -q, -O, "-", "http://127.0.0.1:8222/healthz?js-enabled-only=true"] }
            failureThreshold: 90
          livenessProbe:
            exec: { command: [wget, -q, -O, "-", "http://127.0.0.1:8222/healthz?js-enabled-only=true"] }
            timeoutSeconds: 5
          readinessProbe:
            exec: { command: [wget, -q, -O, "-", "http://127.0.0.1:8222/healthz?js-server-only=true"] }
            timeoutSeconds: 5
          resources: { requests: { cpu: 200m, memory: 512Mi }, limits: { memory: 2Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } }
          volumeMounts:
            - { name: config, mountPath: /etc/nats, readOnly: true }
            - { name: data, mountPath: /data }
      volumes:
        - name: config
          projected:
            sources:
              - configMap: { name: fedbus-nats }
              - secret: { name: fedbus-nats }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: ["ReadWriteOnce"]
        resources: { requests: { storage: 20Gi } }
---
# Creates the streams, or updates them after an upgrade. The finished job is removed, so that the next
# `kubectl apply` runs it again.
apiVersion: batch/v1
kind: Job
metadata:
  name: fedbus-streams
spec:
  backoffLimit: 20
  ttlSecondsAfterFinished: 60
  template:
    metadata: { labels: { app: fedbus, role: streams } }
    spec:
      restartPolicy: OnFailure
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: streams
          image: fedbus
          command: ["fedbus", "streams"]
          envFrom:
            - configMapRef: { name: fedbus-settings }
            - secretRef: { name: fedbus-cli }
          resources: { requests: { cpu: 100m, memory: 256Mi }, limits: { memory: 1Gi } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ["ALL"] } }
          volumeMounts:
            - { name: scratch, mountPath: /tmp, subPath: tmp }
            - { name: scratch, mountPath: /var/lib/fedbus, subPath: home }
      volumes: [{ name: scratch, emptyDir: {} }]
