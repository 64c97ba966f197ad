# Runs @NAME@ on three nodes, which find each other through PostgreSQL. Build and push the image, set `image` below, and run:
#   kubectl create secret generic @LABEL@ --from-literal=cluster-secret="$(openssl rand -hex 32)" \
#     --from-literal=store=postgresql://USER:PASSWORD@DATABASE_HOST/DATABASE
#   kubectl apply -f kubernetes.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "@LABEL@"
spec:
  replicas: 3 # change DOZOR_EXPECT_NODES together with this number
  selector:
    matchLabels: { app.kubernetes.io/name: "@LABEL@" }
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } # an old pod stops only after a new one is ready
  template:
    metadata:
      labels: { app.kubernetes.io/name: "@LABEL@" }
    spec:
      terminationGracePeriodSeconds: 35 # more than the shutdown delay and the shutdown timeout together
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints: # prefers a different machine for each pod of a version
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: "@LABEL@" }
          matchLabelKeys: [pod-template-hash]
      containers:
        - name: dozor
          image: registry.example.com/@LABEL@:1
          args: [up, --node, "$(POD_NAME)", cluster.lua]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            - name: DOZOR_STORE
              valueFrom:
                secretKeyRef: { name: "@LABEL@", key: store }
            - { name: NODES, value: "$(POD_NAME)@$(POD_IP):4369" } # the config lists only this pod; the store finds the others
            - { name: DOZOR_SECRET_FILE, value: /run/secrets/dozor/cluster-secret }
            - { name: DOZOR_EXPECT_NODES, value: "3" }
            - { name: DOZOR_METRICS, value: "0.0.0.0:9464" }
            - { name: DOZOR_SHUTDOWN_DELAY_MS, value: "5000" } # time for the Service to stop sending new connections
            - { name: DOZOR_SHUTDOWN_TIMEOUT_MS, value: "25000" }
            - { name: DOZOR_WORKERS, value: "2" } # without a CPU limit, the default is one for each core of the machine
            - { name: DOZOR_LOG_FORMAT, value: json }
            - { name: HTTP_HOST, value: "0.0.0.0" }
            - { name: XDG_RUNTIME_DIR, value: /tmp } # for the socket that `dozor status` connects to
          ports:
            - { name: http, containerPort: 8080 }
            - { name: metrics, containerPort: 9464 }
            - { name: cluster, containerPort: 4369 }
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe: # does not depend on the database, so an outage restarts no pod
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
          # The formula in dozor's docs/operate/deploying.md gives 630 MB: 214 for the node, 144 for two workers with the
          # worker_memory_mb of cluster.lua, 40 for the max_children of pages.lua, and 232 for the limits of web_server.lua.
          # Raise the memory when you raise one of those.
          resources:
            requests: { cpu: 500m, memory: 640Mi }
            limits: { memory: 640Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            - { name: secret, mountPath: /run/secrets/dozor, readOnly: true }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: secret
          secret:
            secretName: "@LABEL@"
            optional: true # accepted-secret exists only while the secret is being changed
            items:
              - { key: cluster-secret, path: cluster-secret }
              - { key: accepted-secret, path: accepted-secret }
---
apiVersion: v1
kind: Service
metadata:
  name: "@LABEL@"
spec:
  selector: { app.kubernetes.io/name: "@LABEL@" }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "@LABEL@"
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: "@LABEL@" }
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # a pod that is not ready does not block the maintenance of its machine
