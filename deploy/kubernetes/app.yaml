# Three nodes of any service on the drivers. deploy/README.md has the image, the Secret, and the commands that start the cluster.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  replicas: 3
  # The pods are app-1, app-2 and app-3, and those numbers are the nodes' ids.
  ordinals: { start: 1 }
  serviceName: app-peers
  # No pod is ready without a majority, so after a full stop none may wait for another.
  podManagementPolicy: Parallel
  # An update lets peers and clients find a restarted pod before it stops the next one.
  minReadySeconds: 30
  selector:
    matchLabels: { app.kubernetes.io/name: app }
  template:
    metadata:
      labels: { app.kubernetes.io/name: app }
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
                matchLabels: { app.kubernetes.io/name: app }
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: app }
      containers:
        - name: app
          image: app
          # Put your service's command line here. This is that of the example service-kv, whose port
          # for clients has no authentication. A `command` would replace the image's init process.
          args: [service-kv, --dir, /data, --cluster, app, --id, $(ID), --wait,
            --listen, "0.0.0.0:7001", --announce, "$(POD).app-peers.$(NAMESPACE).svc:7001",
            --tls, /secrets/tls/tls.crt, /secrets/tls/tls.key, /secrets/tls/ca.crt,
            --http, "0.0.0.0:8001", --insecure]
          env:
            # With "1", each pod starts in maintenance, and waits for a restore.
            - { name: QUORATE_MAINTENANCE, value: "0" }
            - name: ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          ports:
            - { name: client, containerPort: 8001 }
            - { name: peer, containerPort: 7001 }
          # A service may load its data before it opens its node. A restart does not help with that,
          # so this allows a day.
          startupProbe:
            exec: { command: [quorate-service, is-alive, /data] }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
          # A pod keeps running while it is in maintenance, waits to be added, or has no majority.
          livenessProbe:
            exec: { command: [quorate-service, is-alive, /data] }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An election is too short to empty the Service.
          readinessProbe:
            exec: { command: [quorate, /data, ready] }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          # The Service stops sending new connections before the server refuses them.
          # Then the pod waits until the others are a sound majority, which no probe may ask.
          lifecycle:
            preStop: { exec: { command: [sh, -c, "sleep 5; quorate-service await-ok-to-stop /data 75"] } }
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: backups, mountPath: /backups }
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /secrets/tls, readOnly: true }
        # It reaches the node through the socket in /data, so it needs no right to `exec`.
        - name: backup
          image: app
          # A backup every 60 minutes, of which the latest 24 are kept.
          args: [quorate-service, schedule, /data, /backups, "24", "60"]
          resources:
            requests: { cpu: 10m, memory: 64Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data, readOnly: true }
            - { name: backups, mountPath: /backups }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: tls, secret: { secretName: app-tls, defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
    - metadata:
        name: backups
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
---
# The pods' names. They have to resolve before a pod is ready, or no majority could ever form.
apiVersion: v1
kind: Service
metadata:
  name: app-peers
  labels: { app.kubernetes.io/name: app }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: app }
  ports:
    - { name: peer, port: 7001, targetPort: peer }
---
# For clients: any pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  selector: { app.kubernetes.io/name: app }
  ports:
    - { name: client, port: 8001, targetPort: client }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: app }
