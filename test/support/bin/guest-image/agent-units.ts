// What a guest image expects of the agent: socket activation, readiness, a watchdog, and no containers without it.
const AGENT = 'dstack-guest-agent';

/** systemd units by their path in the image. */
export const AGENT_UNITS: Readonly<Record<string, string>> = {
  [`etc/systemd/system/${AGENT}.socket`]: `[Socket]
SocketMode=0777
ListenStream=/run/dstack.sock
ListenStream=/run/tappd.sock
[Install]
WantedBy=sockets.target
`,
  [`etc/systemd/system/${AGENT}.service`]: `[Unit]
After=${AGENT}.socket
Requires=${AGENT}.socket
[Service]
Type=notify
WatchdogSec=30
Restart=always
Environment=RUST_LOG=warn
ExecStart=/bin/${AGENT} --watchdog -c /dstack/agent.json
[Install]
WantedBy=multi-user.target
`,
  // Wants, not Requires: containers keep running while the agent restarts.
  'etc/systemd/system/docker.service.d/after-agent.conf': `[Unit]
After=${AGENT}.service
Wants=${AGENT}.service
[Service]
ExecStartPre=systemctl is-active ${AGENT}.service
`,
};
