# Three nodes of kv. deploy/README.md has the Secrets that they need, and the command that starts the group.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
spec:
  replicas: 3
  serviceName: kv-peers
  # No pod is ready without a majority, so after a full stop none may wait for another.
  podManagementPolicy: Parallel
  # An update lets peers and clients find a restarted pod before it stops the next one.
  minReadySeconds: 30
  selector:
    matchLabels: { app.kubernetes.io/name: kv }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kv }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120 # it includes preStop
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each start would visit every file, and open it to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: kv }
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: kv }
      containers:
        - name: kv
          image: quorate
          # Further words are options of `kv serve`. A `command` would replace the image's init process.
          args: [quorate-node, serve, --forward]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: SERVER, value: kv }
            - { name: HOST, value: "$(POD).kv-peers.$(NAMESPACE).svc" }
            - { name: PORT, value: "6379" }
            - { name: PEER_PORT, value: "8001" }
            - { name: PODS, value: "kv-peers.$(NAMESPACE).svc" }
            - { name: TLS_DIR, value: /secrets/tls }
            - { name: PASSWORD_FILE, value: /secrets/kv/password }
          ports:
            - { name: client, containerPort: 6379 }
            - { name: peer, containerPort: 8001 }
            - { name: metrics, containerPort: 9100 }
            - { name: empty, containerPort: 9102 }
          # The port is closed while a pod waits to join or loads its data. A restart helps with
          # neither, so this allows a day.
          startupProbe:
            httpGet: { path: /livez, port: metrics, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          # This does not depend on other pods, so the loss of a majority restarts none.
          livenessProbe:
            httpGet: { path: /livez, port: metrics, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An election is too short to empty the Service.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # The Service stops sending new connections before the server refuses them.
          # Then the pod waits until the others are a sound majority, which no probe may ask.
          lifecycle:
            preStop: { exec: { command: [sh, -c, "sleep 5; quorate-node await-ok-to-stop 75"] } }
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi } # kv lets keys and values take half of it
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /secrets/tls, readOnly: true }
            - { name: password, mountPath: /secrets/kv, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: tls, secret: { secretName: kv-tls, defaultMode: 0440 } }
        - { name: password, secret: { secretName: kv, defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# The pods' names. They have to resolve before a pod is ready, or no majority could ever form.
apiVersion: v1
kind: Service
metadata:
  name: kv-peers
  labels: { app.kubernetes.io/name: kv }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kv }
  ports:
    - { name: metrics, port: 9100, targetPort: metrics }
---
# For clients: any pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: kv
spec:
  selector: { app.kubernetes.io/name: kv }
  ports:
    - { name: client, port: 6379, targetPort: client }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: kv }
