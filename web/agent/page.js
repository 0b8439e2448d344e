import { ask, caKeyEnd, element, shellWord, show, showValues, showWords, watch } from './parts.js';

const NAMES = {
  app_id: 'Application',
  instance_id: 'Instance',
  compose_hash: 'Compose file',
  os_image_hash: 'Operating system image',
  device_id: 'Device',
  key_provider: 'Key provider',
  cloud: 'Cloud',
};

/** On these platforms a verdict needs one more option. */
const PLATFORM_NEEDS = {
  'AMD SEV-SNP': [
    '--sev-snp-tcb-requirements minimum.json',
    'AMD publishes no firmware status. Write the oldest firmware that you accept into minimum.json, as the guide to SEV-SNP shows.',
  ],
  'AWS NitroTPM': [
    '--accept nitro-tpm',
    'With --accept nitro-tpm you trust AWS: a NitroTPM measures the boot, but does not hide memory from the hypervisor.',
  ],
};
const SIMULATED_SNP = [
  '--accept unchecked-firmware',
  'The command names no minimum firmware for simulated SEV-SNP, so it accepts that gap.',
];

const KEY_PROVIDERS = {
  kms: ['A KMS', 'its CA key'],
  'local-sgx': ["The host's local key provider", 'its measurement'],
  tpm: ["The machine's TPM", 'its id'],
  'sev-snp': ["The machine's AMD processor", 'its id'],
  'tdx-seal': ["The machine's TDX module", 'its id'],
  none: ['None', 'its id'],
};

/** The device id of a machine that cannot see its own. The KMS sees another, so this one must not be registered. */
const HASH_OF_NOTHING = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

/** The JSON of what each part shows. A part is drawn again only when that changes, so a selection in it stays. */
const drawn = new Map();

function draw(part, facts) {
  const json = JSON.stringify(facts);
  if (drawn.get(part) !== json) part(facts);
  drawn.set(part, json);
}

async function look() {
  const { isOk, json, problem } = await ask('/status.json');
  if (!isOk) throw new Error(problem);
  const { key_provider, containers, shows_logs, system, app_compose, events, ...status } = json;
  const name = status.app_name.trim() || 'An application without a name';
  document.title = name;
  show('headline', name);
  show('reason', sentences(status).join(' '));
  element('verdict').className = `verdict ${stateOf(status)}`;
  showCommand(status);
  draw(showIdentity, { ...status, key_provider: readableProvider(key_provider) });
  draw(showContainers, { containers, shows_logs });
  draw(showSystem, system);
  draw(showCompose, app_compose);
  draw(showEvents, events);
  element('no-events').hidden = events.length > 0 || !status.shows_measurements;
  element('content').hidden = false;
}

function stateOf({ development, health, concerns }) {
  if (health?.healthy === false) return health.error === '' ? 'refused' : 'unproven';
  return development || concerns.length > 0 ? 'unproven' : '';
}

function sentences({ platform, development, health, concerns }) {
  return [
    development
      ? `It runs on a development system that imitates ${platform}: what it signs proves nothing.`
      : `It says that it runs in a confidential machine with ${platform}, which its host cannot look into.`,
    ...(health === null ? [] : [healthSentence(health)]),
    ...concerns.map((concern) => `Warning: ${concern}.`),
  ];
}

function healthSentence({ healthy, unhealthy, error }) {
  if (error !== '') return `Its health is unknown: ${error}.`;
  const ill = unhealthy.map(({ name, status }) => `${name} (${status})`).join(', ');
  return healthy ? 'It is healthy.' : `It is not healthy${ill === '' ? '' : `: ${ill}`}.`;
}

/** The command holds nothing that the machine says about its code: that is what it is there to check. */
function showCommand({ platform, development, shows_measurements }) {
  const [option, why] =
    development && platform === 'AMD SEV-SNP' ? SIMULATED_SNP : (PLATFORM_NEEDS[platform] ?? ['', '']);
  const file = development ? '"$DSTACK_DEV_DIR/clients/expect.json"' : 'expect.json';
  const words = ['dstack verify', shellWord(location.origin), `--expect ${file}`, option];
  showWords('command', [...words, development ? '--dev' : '']);
  show('about-platform', why);
  element('about-dev').hidden = !development;
  element('verifiable').hidden = !shows_measurements;
  element('unverifiable').hidden = shows_measurements;
}

function showCompose(json) {
  showText('compose', 'compose-text', readableCompose(json));
  // The exact text, since its hash is what was measured.
  element('compose-file').href = URL.createObjectURL(new Blob([json], { type: 'application/json' }));
}

function showIdentity(status) {
  const known = Object.entries(NAMES).filter(([name]) => !['', HASH_OF_NOTHING].includes(status[name]));
  const values = known.map(([name, title]) => [title, status[name]]);
  const end = status.certificate_end;
  const date =
    end === null ? 'none yet' : `valid until ${new Date(end * 1000).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
  showValues('values', [...values, ['Demonstration certificate', date]]);
  element('private').hidden = status.shows_measurements;
}

function showContainers({ containers, shows_logs }) {
  element('containers').hidden = containers?.length === 0;
  element('no-list').hidden = containers !== null;
  showValues(
    'container-values',
    (containers ?? []).map(({ name, status }) => [name, status]),
  );
  for (const row of element('container-values').children) {
    const name = row.firstChild.textContent;
    row.firstChild.append(' ', badgeOf(containers.find((container) => container.name === name)));
    if (!shows_logs) continue;
    const place = row.appendChild(document.createElement('dd'));
    place.className = 'action';
    const link = place.appendChild(document.createElement('a'));
    link.href = `/logs/${encodeURIComponent(name)}?text&bare&timestamps&follow&tail=20`;
    link.textContent = 'Log';
    link.ariaLabel = `Log of ${name}`;
  }
}

/** A job that has ended well is no fault, and a container that runs may still be ill. */
function badgeOf({ state, status }) {
  const isIll = status.endsWith('(unhealthy)');
  const badge = document.createElement('span');
  badge.textContent = isIll ? 'unhealthy' : state;
  if (state === 'running' && !isIll) badge.className = 'badge good';
  else badge.className = state === 'created' || status.startsWith('Exited (0)') ? 'badge quiet' : 'badge bad';
  return badge;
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
  showValues('system-values', Object.entries(values));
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
  const [provider, what] = Object.hasOwn(KEY_PROVIDERS, name) ? KEY_PROVIDERS[name] : [name, 'its id'];
  return id === '' ? provider : `${provider}; ${what} ends in ${caKeyEnd(id)}`;
}

function showEvents(events) {
  element('log').hidden = events.length === 0;
  showValues(
    'events',
    events.map(({ name, payload }) => [name, readable(payload)]),
  );
}

/** Text where the payload is printable UTF-8, otherwise hex. */
function readable(hex) {
  const bytes = Uint8Array.from(hex.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16));
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes);
  return /^[^\p{C}\uFFFD]+$/u.test(text) ? text : hex || 'no value';
}

function showFailure(error) {
  element('verdict').className = 'verdict refused';
  element('content').hidden = true;
  show('reason', `This machine cannot show what it is: ${error.message}`);
}

watch(() => look().catch(showFailure), 10_000);
