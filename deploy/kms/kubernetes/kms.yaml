# Three replicas of a KMS in confidential pods. Replace what stands in <angle brackets>, then `kubectl apply -f` this file.
# docs/guides/kubernetes.md says what the cluster needs, and why there is neither a ConfigMap nor a Secret.

# For clients.
apiVersion: v1
kind: Service
metadata:
  name: kms
  labels: { app.kubernetes.io/name: dstack-kms }
spec:
  selector: { app.kubernetes.io/name: dstack-kms }
  ports:
    - { name: ra-tls, port: 8000, targetPort: ra-tls }
---
# For a new pod, which gets its keys from one that is ready. Without an address of its own, the name leads to the pods.
apiVersion: v1
kind: Service
metadata:
  name: kms-peers
  labels: { app.kubernetes.io/name: dstack-kms }
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: dstack-kms }
  ports:
    - { name: ra-tls, port: 8000, targetPort: ra-tls }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kms
  labels: { app.kubernetes.io/name: dstack-kms }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: dstack-kms }
  # A pod that waits for its keys has nothing to lose, and must not keep a node from being emptied.
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kms
  labels: { app.kubernetes.io/name: dstack-kms }
spec:
  replicas: 3
  selector:
    matchLabels: { app.kubernetes.io/name: dstack-kms }
  strategy:
    # An old pod goes only when a new one has the keys.
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  template:
    metadata:
      labels: { app.kubernetes.io/name: dstack-kms }
    spec:
      # A class whose machines boot an OS image with a guest agent.
      runtimeClassName: <confidential runtime class>
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted node, such as a control plane, counts as empty, and pods wait for it.
          nodeTaintsPolicy: Honor
          # Otherwise an update counts the old pods too, and can end with two replicas on one node and none on another.
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: { app.kubernetes.io/name: dstack-kms }
      securityContext:
        runAsNonRoot: true
        # Remove these three if the cluster assigns its own, as OpenShift does.
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 30
      containers:
        - name: kms
          # The pod's measurement must cover this digest, and every container's command, arguments, variables and mounts.
          image: <registry>/dstack-kms-configured@sha256:<digest>
          ports:
            - { name: ra-tls, containerPort: 8000 }
            # rpc.health_port in kms.toml. A pod that waits for its keys is alive, and not ready.
            - { name: health, containerPort: 8003 }
          startupProbe:
            httpGet: { path: /health, port: health }
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: { path: /health, port: health }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: health }
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Clients stop coming before the KMS stops answering.
            preStop:
              sleep: { seconds: 5 }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: keys, mountPath: /var/lib/kms }
            - { name: cache, mountPath: /var/lib/kms/cache }
      volumes:
        # In the memory of the confidential machine. Any other volume lies on a disk that the host can read.
        - name: keys
          emptyDir: { medium: Memory, sizeLimit: 64Mi }
        # OS images are public, too large for the memory, and compared with their hash at each use.
        - name: cache
          emptyDir: {}
