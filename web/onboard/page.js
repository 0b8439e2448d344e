import { showRestoring, showVerifying } from './commands.js';
import { showMachine } from './machine.js';
import { element, shellWord, show } from './parts.js';

/** Milliseconds between questions to the KMS: it alone knows how far it is. */
const AGAIN = 3000;

/** The last answer of the KMS, and its text. */
let status = null;
let shownText = '';
let openIds = '';
let isFinishing = false;

async function watch() {
  await look();
  if (element('up').hidden) setTimeout(() => void watch(), AGAIN);
}

async function look() {
  const answer = await fetch('/status.json').catch(() => null);
  if (answer === null) return showSilence();
  // Only a KMS that has started answers so: it refuses plain HTTP.
  if (answer.status === 400) return showServing('The KMS is up', 'Setup is over. You can close this page.');
  const text = await answer.text();
  if (text === shownText) return;
  shownText = text;
  if (!answer.ok) return say('Refused', JSON.parse(text).error, 'refused');
  status = JSON.parse(text);
  showStatus();
}

function say(headline, reason, state = '') {
  const isSimulated = state === '' && status?.simulated === true;
  element('verdict').className = `verdict ${isSimulated ? 'unproven' : state}`;
  element('simulated').hidden = !isSimulated;
  show('headline', isSimulated ? `${headline} (simulated hardware)` : headline);
  show('reason', reason);
}

function showStatus() {
  const { site_name, no_new_root, kms_port, keys } = status;
  if (site_name !== '') show('site', site_name);
  if (kms_port !== null) show('port', `on port ${kms_port}`);
  if (no_new_root !== null) show('refused', no_new_root);
  element('make').disabled = no_new_root !== null || keys !== null;
  element('take').disabled = keys !== null;
  showMachine(status);
  showRestoring(status);
  showVerifying(status);
  if (keys !== null) showKeys(keys);
  element('steps').hidden = false;
  if (isFinishing) return;
  const [ids, reason] = currentSteps(status);
  say('Set up this KMS', reason);
  openSteps(ids);
}

function currentSteps({ keys, machine, no_new_root, registration, backup_threshold }) {
  if (keys !== null) return [['keep', 'switch'], 'It has its root keys. Keep what identifies them, then start it.'];
  const ways = backup_threshold === null ? '' : ' It can join a KMS that has them, or restore them from a backup.';
  if (no_new_root !== null) return [['choice'], `It does not find the root keys that its configuration names.${ways}`];
  if (machine === null) return [['machine'], 'This machine cannot prove what it is, so it gets no root keys.'];
  const states = {
    allowed: [['choice'], 'Your policy knows this machine. It has no root keys yet.'],
    'not asked': [['machine', 'choice'], 'It has no root keys yet, and is configured not to ask the policy.'],
    undecided: [['machine'], 'The policy gives no answer about this machine.'],
    denied: [['machine'], 'Your policy does not allow this machine to hold root keys yet.'],
  };
  return states[registration.state];
}

/** Opens what comes next. Until then, what people open and close themselves stays as it is. */
function openSteps(ids) {
  if (openIds === ids.join()) return;
  openIds = ids.join();
  const steps = [...document.querySelectorAll('.step')];
  const next = steps.findIndex(({ id }) => ids.includes(id));
  const hadFocus = steps.some((step) => step.contains(document.activeElement));
  for (const [index, step] of steps.entries()) {
    step.open = ids.includes(step.id);
    step.classList.toggle('done', index < next && (step.id !== 'machine' || status.registration.state === 'allowed'));
  }
  if (hadFocus) steps[next].querySelector('summary').focus();
}

function showKeys({ attestation, ...keys }) {
  show('k256_pubkey', keys.k256_pubkey);
  // Keys of another KMS come without its attestation.
  for (const part of document.querySelectorAll('.made-here')) part.hidden = attestation === undefined;
  if (attestation === undefined) return;
  for (const name of ['ca_pubkey', 'measurement', 'ca_fingerprint']) show(name, keys[name]);
  const all = `${JSON.stringify(status.keys, null, 2)}\n`;
  element('download').href = URL.createObjectURL(new Blob([all], { type: 'application/json' }));
}

function showSilence() {
  shownText = '';
  if (!isFinishing)
    return say('No answer', 'Is the KMS running, and are you still connected to its network?', 'refused');
  if (status.kms_port === null)
    return say('Starting the KMS …', 'If this takes longer than a minute, its log says why.');
  showServing('Setup is over', 'The KMS starts on another port, which this page cannot ask.');
}

function showServing(headline, reason) {
  const name = status?.keys?.domain ?? nameIn(location.host);
  const port = status?.kms_port ?? (location.port || 80);
  const origin = `https://${name.includes(':') ? `[${name}]` : name}:${port}`;
  say(headline, reason);
  show('address', origin);
  show('commands', ['health', 'prpc/GetMeta'].map((path) => `curl -k ${shellWord(`${origin}/${path}`)}`).join('\n'));
  for (const id of ['up', 'after-start']) element(id).hidden = false;
  for (const id of ['machine', 'choice', 'switch', 'before-start']) element(id).hidden = true;
  element('keep').classList.add('done');
}

/** `https://kms.example.com:8000/` and `kms.example.com:8000` both mean the name. */
function nameIn(text) {
  const address = /^(?:https?:\/\/)?(?:\[([^\]]+)\]|([^/:]+))(?::\d+)?(?:\/.*)?$/i.exec(text.trim());
  return address?.[1] ?? address?.[2] ?? text.trim();
}

async function call(method, message) {
  const headers = { 'Content-Type': 'application/json' };
  const body = JSON.stringify(message);
  const answer = await fetch(`/prpc/Onboard.${method}?json`, { method: 'POST', headers, body });
  if (!answer.ok) throw new Error((await answer.json()).error);
  return answer;
}

element('bootstrap').addEventListener('submit', async (event) => {
  event.preventDefault();
  const domain = nameIn(element('domain').value);
  element('domain').value = domain;
  element('make').disabled = true;
  show('refused', '');
  show('make', 'Making root keys …');
  await call('Bootstrap', { domain }).catch((error) => show('refused', error.message));
  show('make', 'Make root keys');
  element('make').disabled = false;
  await look();
});

element('join').addEventListener('submit', async (event) => {
  event.preventDefault();
  const [source_url, expected_k256_pubkey] = ['source', 'expected'].map((id) => element(id).value.trim());
  element('take').disabled = true;
  show('not-joined', '');
  show('take', 'Joining …');
  const message = { source_url, expected_k256_pubkey, domain: nameIn(element('own-name').value) };
  await call('Onboard', message)
    .then((answer) => answer.json())
    // Beside the button that starts the KMS.
    .then(({ warnings = [] }) => show('not-finished', warnings.map((text) => `Warning: ${text}.`).join(' ')))
    .catch((error) => show('not-joined', error.message));
  show('take', 'Join');
  element('take').disabled = false;
  await look();
});

element('finish').addEventListener('click', async () => {
  isFinishing = true;
  element('finish').disabled = true;
  show('not-finished', '');
  say('Starting the KMS …', 'It opens its port anew, with HTTPS.');
  await call('Finish', {}).catch((error) => {
    isFinishing = false;
    shownText = '';
    element('finish').disabled = false;
    show('not-finished', error.message);
  });
});

for (const id of ['domain', 'own-name']) element(id).value = nameIn(location.host);
void watch();
