import { element, show, showValues } from './parts.js';

const NAMES = {
  app_id: 'Application',
  instance_id: 'Instance',
  compose_hash: 'Compose file',
  os_image_hash: 'Operating system image',
  device_id: 'Device',
  key_provider: 'Key provider',
  cloud: 'Cloud',
};

/** The device id of a machine that cannot see its own. The KMS sees another, so this one must not be registered. */
const HASH_OF_NOTHING = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

async function start() {
  const answer = await fetch('/status.json');
  const { key_provider, ...status } = await answer.json();
  if (!answer.ok) throw new Error(status.error);
  document.title = status.app_name;
  show('headline', status.app_name);
  show('reason', sentences(status).join(' '));
  element('verdict').className = `verdict ${status.development ? 'unproven' : ''}`;
  showCommand(status);
  showIdentity({ ...status, key_provider: readableProvider(key_provider) });
  showContainers(status);
  showSystem(status.system);
  showText('compose', 'compose-text', readableCompose(status.app_compose));
  showEvents(status.event_log === '' ? [] : JSON.parse(status.event_log));
  element('content').hidden = false;
}

function sentences({ platform, development, unhealthy }) {
  const ill = unhealthy.map(({ name, status }) => `${name} (${status})`).join(', ');
  return [
    development
      ? `It runs on a development system that imitates ${platform}: what it signs proves nothing.`
      : `It says that it runs in a confidential machine with ${platform}, which its host cannot look into.`,
    ...(ill === '' ? [] : [`Not healthy: ${ill}.`]),
  ];
}

function showCommand({ platform, os_image_hash, app_compose }) {
  // An enclave measures its image, and no compose file.
  const compose = platform.includes('Enclave') ? '' : ' --compose app-compose.json';
  show('command', `dstack verify ${location.origin}${compose} --os-image ${os_image_hash || 'IMAGE_HASH'}`);
  element('download').hidden = compose === '' || app_compose === '';
  // The exact text, since its hash is what was measured.
  element('compose-file').href = URL.createObjectURL(new Blob([app_compose], { type: 'application/json' }));
}

function showIdentity(status) {
  const known = Object.entries(NAMES).filter(([name]) => !['', HASH_OF_NOTHING].includes(status[name]));
  const values = Object.fromEntries(known.map(([name, title]) => [title, status[name]]));
  const end = status.certificate_end;
  const date =
    end === null ? 'none yet' : `valid until ${new Date(end * 1000).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
  showValues('values', { ...values, Certificate: date });
  element('private').hidden = status.shows_measurements;
}

function showContainers({ containers, shows_logs }) {
  element('containers').hidden = containers.length === 0;
  showValues('container-values', Object.fromEntries(containers.map(({ name, status }) => [name, status])));
  if (!shows_logs) return;
  for (const row of element('container-values').children) {
    const name = row.firstChild.textContent;
    const place = row.appendChild(document.createElement('dd'));
    place.className = 'action';
    const link = place.appendChild(document.createElement('a'));
    link.href = `/logs/${encodeURIComponent(name)}?text&bare&timestamps&follow&tail=20`;
    link.textContent = 'Log';
    link.ariaLabel = `Log of ${name}`;
  }
}

function showSystem(system) {
  element('system').hidden = system === null;
  if (system === null) return;
  const { os, kernel, cpu_model, cpus, memory, swap, load, uptime, disks } = system;
  const values = {
    'Operating system': os,
    Kernel: kernel,
    Processors: `${cpus} × ${cpu_model}`,
    Memory: usage(memory),
    ...(swap.total === 0 ? {} : { Swap: usage(swap) }),
    ...Object.fromEntries(disks.map((disk) => [`Disk ${disk.mount_point}`, usage(disk)])),
    'Load (1, 5, 15 minutes)': load.map((value) => value.toFixed(2)).join(', '),
    'Running for': duration(uptime),
  };
  showValues('system-values', values);
}

const usage = ({ used, total }) => `${size(used)} of ${size(total)}`;

function size(bytes) {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power]}`;
}

function duration(seconds) {
  const [days, hours, minutes] = [seconds / 86_400, (seconds / 3_600) % 24, (seconds / 60) % 60].map(Math.floor);
  if (days > 0) return `${days} d ${hours} h`;
  return hours > 0 ? `${hours} h ${minutes} min` : `${minutes} min`;
}

function showText(section, id, text) {
  element(section).hidden = text === '';
  show(id, text);
}

/** The containers first: in JSON they are one long line. */
function readableCompose(json) {
  if (json === '') return '';
  const { docker_compose_file: containers = '', ...rest } = JSON.parse(json);
  const text = `${containers}\n${JSON.stringify(rest, null, 2)}`.trim();
  // A browser takes minutes to lay out a file that holds a whole program.
  const shown = 500_000;
  return text.length <= shown ? text : `${text.slice(0, shown)}\n… The rest is in app_compose of /status.json.`;
}

/** `{"name":"kms","id":"<its public key>"}` */
function readableProvider(json) {
  if (json === '') return '';
  const { name, id } = JSON.parse(json);
  return `${name} ${id}`.trim();
}

/** Events of the firmware have no name. */
function showEvents(events) {
  const named = events.filter(({ event }) => event !== '');
  element('log').hidden = named.length === 0;
  showValues('events', Object.fromEntries(named.map(({ event, event_payload }) => [event, readable(event_payload)])));
}

/** Text where the payload is text, otherwise hex. */
function readable(hex) {
  const bytes = (hex.match(/../g) ?? []).map((byte) => Number.parseInt(byte, 16));
  return bytes.length > 0 && bytes.every((byte) => byte >= 0x20 && byte < 0x7f)
    ? String.fromCharCode(...bytes)
    : hex || 'no value';
}

start().catch((error) => {
  element('verdict').className = 'verdict refused';
  show('reason', `This machine cannot show what it is: ${error.message}`);
});
