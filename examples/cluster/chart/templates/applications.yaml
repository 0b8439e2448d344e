{{- range $app, $programs := .Values.applications }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $app }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: {{ $app }} }
  template:
    metadata:
      labels: { app.kubernetes.io/name: {{ $app }} }
    spec:
      automountServiceAccountToken: false
      hostAliases: {{ toJson $.Values.hostAliases }}
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      initContainers:
        # SIMULATED. A real agent belongs to a machine, and all pods that reach it share its identity and keys.
        - name: agent
          image: {{ required "set images.agent" $.Values.images.agent | quote }}
          args: [agent]
          restartPolicy: Always
          # The programs start when the agent has its keys and its identity.
          startupProbe:
            exec: { command: [/usr/bin/dstack, status, --endpoint, /run/dstack/dstack.sock] }
            periodSeconds: 3
            timeoutSeconds: 20
            failureThreshold: 200
          securityContext: {{ include "restricted" . }}
          volumeMounts:
            - { name: socket, mountPath: /run/dstack }
            - { name: machine, mountPath: /etc/dstack }
      containers:
        {{- range $programs }}
        {{- $program := index $.Values.programs . }}
        - name: {{ . }}
          image: {{ required (print "set images." .) (index $.Values.images .) | quote }}
          env:
            - { name: LISTEN_ADDRESS, value: "0.0.0.0:{{ $program.port }}" }
            - { name: PEER_ADDRESS, value: "{{ $program.peer }}:{{ index $.Values.programs $program.peer "port" }}" }
            - { name: CALLER_APP_ID, value: "{{ include "appId" $program.peer }}" }
            - { name: PEER_APP_ID, value: "{{ include "appId" $program.peer }}" }
            - { name: SVID_DIRECTORY, value: /run/dstack/svid }
          readinessProbe:
            tcpSocket: { port: {{ $program.port }} }
            periodSeconds: 3
          securityContext: {{ include "restricted" . }}
          volumeMounts:
            - { name: socket, mountPath: /run/dstack, readOnly: true }
        {{- end }}
      volumes:
        - { name: socket, emptyDir: { medium: Memory } }
        - { name: machine, secret: { secretName: {{ $app }}-machine } }
{{- end }}
{{- range $name, $program := .Values.programs }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  selector: { app.kubernetes.io/name: {{ $name }} }
  ports:
    - { name: tls, port: {{ $program.port }} }
{{- end }}
