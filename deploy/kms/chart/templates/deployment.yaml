{{- $probed := ternary "port: ra-tls, scheme: HTTPS" "port: health" (empty .Values.healthPort) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "dstack-kms.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dstack-kms.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  selector:
    matchLabels: {{- include "dstack-kms.selector" . | nindent 6 }}
  strategy:
    # An old pod goes only when a new one has the keys.
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  template:
    metadata:
      labels: {{- merge (include "dstack-kms.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      runtimeClassName: {{ .Values.runtimeClassName | quote }}
      {{- range $key := list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "affinity" "hostAliases" }}
      {{- with index $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologySpread.topologyKey | quote }}
          whenUnsatisfiable: {{ .Values.topologySpread.whenUnsatisfiable }}
          # Otherwise a tainted node, such as a control plane, counts as empty, and pods wait for it.
          nodeTaintsPolicy: Honor
          # Otherwise an update counts the old pods too, and can end with two replicas on one node and none on another.
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- include "dstack-kms.selector" . | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        {{- if not .Values.clusterAssignsUser }}
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        {{- end }}
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: {{ add .Values.preStopSeconds 25 }}
      containers:
        - name: kms
          # The pod's measurement must cover this digest, and every container's command, arguments, variables and mounts.
          image: {{ printf "%s@%s" .Values.image.repository .Values.image.digest | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          ports:
            - { name: ra-tls, containerPort: {{ .Values.containerPort }} }
            {{- with .Values.healthPort }}
            {{- if eq (int .) (int $.Values.containerPort) }}
            {{- fail "healthPort must differ from containerPort" }}
            {{- end }}
            - { name: health, containerPort: {{ . }} }
            {{- end }}
            {{- with .Values.adminPort }}
            {{- if has (int .) (list (int $.Values.containerPort) (int $.Values.healthPort)) }}
            {{- fail "adminPort must differ from containerPort and healthPort" }}
            {{- end }}
            - { name: admin, containerPort: {{ . }} }
            {{- end }}
          # Over HTTPS no probe succeeds until the pod has its keys. It then has an hour to find a source.
          startupProbe:
            httpGet: { path: /health, {{ $probed }} }
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: { path: /health, {{ $probed }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, {{ $probed }} }
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Clients stop coming before the KMS stops answering.
            preStop:
              sleep: { seconds: {{ .Values.preStopSeconds }} }
          resources: {{- toYaml .Values.resources | nindent 12 }}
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
