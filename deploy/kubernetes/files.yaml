# Three nodes of files. deploy/README.md has the Secrets that they need, and the command that starts the cluster.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: files
spec:
  replicas: 3
  serviceName: files-peers
  # No pod is ready without a majority, so after a full stop none may wait for another.
  podManagementPolicy: Parallel
  # An update lets peers and clients find a restarted pod before it stops the next one.
  minReadySeconds: 30
  selector:
    matchLabels: { app.kubernetes.io/name: files }
  template:
    metadata:
      labels: { app.kubernetes.io/name: files }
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
                matchLabels: { app.kubernetes.io/name: files }
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: files }
      containers:
        - name: files
          image: quorate
          # Further words are options of `files serve`. A `command` would replace the image's init process.
          args: [quorate-node, serve]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: SERVER, value: files }
            - { name: HOST, value: "$(POD).files-peers.$(NAMESPACE).svc" }
            - { name: PORT, value: "9001" }
            - { name: PEER_PORT, value: "9101" }
            - { name: PODS, value: "files-peers.$(NAMESPACE).svc" }
            - { name: TLS_DIR, value: /secrets/tls }
            # For joining, and for an operator's commands.
            - { name: AWS_ENDPOINT_URL, value: "https://$(HOST):$(PORT)" }
            - { name: AWS_CA_BUNDLE, value: /secrets/tls/ca.crt }
            - name: AWS_ACCESS_KEY_ID
              valueFrom: { secretKeyRef: { name: files, key: id } }
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: { secretKeyRef: { name: files, key: secret } }
          ports:
            - { name: client, containerPort: 9001 }
            - { name: peer, containerPort: 9101 }
            - { name: raft, containerPort: 9201 }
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
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /secrets/tls, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: tls, secret: { secretName: files-tls, defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
---
# The pods' names. They have to resolve before a pod is ready, or no majority could ever form.
apiVersion: v1
kind: Service
metadata:
  name: files-peers
  labels: { app.kubernetes.io/name: files }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: files }
  ports:
    - { name: metrics, port: 9100, targetPort: metrics }
---
# For clients: any pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: files
spec:
  selector: { app.kubernetes.io/name: files }
  ports:
    - { name: client, port: 9001, targetPort: client }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: files
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: files }
