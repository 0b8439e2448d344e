import { showMachine } from './machine.js';
import { ask, element, shellWord, show, watch } from './parts.js';

/** The places of errors. Each is about the state in which it happened. */
const ERRORS = ['refused', 'not-joined', 'not-finished'];

/** The last answer of Onboard, and its text while the page shows it. */
let status = null;
let shownText = '';
let openIds = '';
/** The id of the button whose call is under way. `finish` stays until Onboard has gone. */
let pressed = null;
/** Whether this page's last request for root keys has succeeded; null before the first. */
let hasGotKeys = null;

/** The next step after a refusal with that diagnostic. */
const STEPS = {
  HANDOVER_WINDOW_CLOSED:
    'The handover window of that KMS is closed. Ask its administrator to open it, and then press Join again.',
};

async function look() {
  const { isOk, response, text, json, problem } = await ask('/status.json');
  if (isOk) return text === shownText ? undefined : showStatus(json, text);
  shownText = '';
  // A KMS that has started refuses plain HTTP, and names its newest root.
  const servedRoot = response?.headers.get('Dstack-Root') ?? null;
  if (servedRoot !== null) showStarted(servedRoot);
  else showUnknown(response === null, problem);
}

function say(headline, reason, state = '') {
  const isSimulated = state === '' && status?.simulated === true;
  element('verdict').className = `verdict ${isSimulated ? 'unproven' : state}`;
  element('simulated').hidden = !isSimulated;
  show('headline', isSimulated ? `${headline} (simulated hardware)` : headline);
  show('reason', reason);
}

function showStatus(answer, text) {
  // Onboard has gone and come back, so the KMS has not started.
  if (pressed === 'finish' && shownText === '') pressed = null;
  [status, shownText] = [answer, text];
  const { site_name, no_new_root, kms_port, keys, warnings } = status;
  show('site', site_name || 'dstack KMS');
  show('port', kms_port === null ? 'on the same port' : `on port ${kms_port}`);
  for (const id of ERRORS) show(id, '');
  show('no-new-root', keys === null ? (no_new_root ?? '') : '');
  show('warnings', warnings.map((warning) => `Warning: ${warning}.`).join(' '));
  element('same-seed').hidden = !status.simulated;
  element('add-pin').hidden = no_new_root !== null;
  enableButtons();
  showMachine(status);
  element('restore').hidden = status.backup_threshold === null || keys !== null;
  element('no-pin').hidden = no_new_root !== null;
  show('threshold', String(status.backup_threshold));
  const shares = `${status.shares_arrived} of ${status.backup_threshold} shares`;
  show('shares', `${shares} ${status.shares_arrived === 1 ? 'has' : 'have'} arrived.`);
  for (const part of document.querySelectorAll('.no-backup')) part.hidden = status.backup_threshold !== null;
  element('on-hardware').hidden = status.simulated;
  element('on-simulator').hidden = !status.simulated;
  showKeys(keys);
  showParts('setup');
  if (pressed === 'finish') return;
  if (hasOtherKeys()) return showOtherKeys();
  const [ids, reason] = currentSteps(status);
  say('Set up this KMS', reason);
  openSteps(ids);
}

const typedRoot = () => /^(?:0x)?(0[23][0-9a-f]{64})$/i.exec(element('expected').value.trim())?.[1].toLowerCase();

/** Anybody who reaches Onboard can give it keys, so those that came beside this page's attempt are in doubt. */
function hasOtherKeys() {
  const [root, typed] = [status.keys?.k256_pubkey, typedRoot()];
  if (root === undefined || root === typed || pressed !== null) return false;
  return hasGotKeys === null ? typed !== undefined : !hasGotKeys;
}

function showOtherKeys() {
  const reason = `It has the root ${status.keys.k256_pubkey}, which this page has not asked for. If you have set it up in another way, reload this page. Otherwise do not start it, and begin again with an empty key directory.`;
  say('This KMS has other root keys', reason, 'refused');
  element('keep').hidden = true;
  openSteps(['choice']);
}

function enableButtons() {
  const { no_new_root, keys } = status;
  element('make').disabled = pressed !== null || keys !== null || no_new_root !== null;
  element('take').disabled = pressed !== null || keys !== null;
  element('finish').disabled = pressed !== null || keys === null || hasOtherKeys();
}

/** @param {'setup' | 'ended' | 'nothing'} stage */
function showParts(stage) {
  element('steps').hidden = stage === 'nothing';
  element('up').hidden = stage !== 'ended';
  for (const id of ['machine', 'choice', 'switch']) element(id).hidden = stage !== 'setup';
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

function showKeys(keys) {
  element('keep').hidden = keys === null;
  show('k256_pubkey', keys?.k256_pubkey ?? '');
  // Keys of another KMS come without its attestation.
  const isMadeHere = keys?.attestation !== undefined;
  for (const part of document.querySelectorAll('.made-here')) part.hidden = !isMadeHere;
  if (!isMadeHere) return;
  for (const name of ['ca_pubkey', 'measurement', 'ca_fingerprint']) show(name, keys[name]);
  const all = `${JSON.stringify(keys, null, 2)}\n`;
  element('download').href = URL.createObjectURL(new Blob([all], { type: 'application/json' }));
}

function showStarted(servedRoot) {
  const shownRoot = status?.keys?.k256_pubkey;
  if (servedRoot === shownRoot)
    return showEnd('The KMS has started', 'It names the root below. This page cannot ask whether it is ready.');
  if (shownRoot === undefined)
    return showEnd('A KMS has started on this port', 'This page has not seen where its root keys came from.');
  showParts('nothing');
  const reason = `The KMS that now answers on this port names another root than the one that was set up here, which was ${shownRoot}.`;
  say('Another KMS answers here', reason, 'refused');
}

function showUnknown(isSilent, problem) {
  if (pressed !== 'finish') {
    showParts('nothing');
    return say('No answer from Onboard', problem, 'refused');
  }
  const reason =
    isSilent && status.kms_port !== null
      ? 'The KMS has another port, which this page cannot ask.'
      : `${problem} If this takes longer than a minute, the log of the KMS says why.`;
  showEnd('It is not known whether the KMS has started', reason);
}

function showEnd(headline, reason) {
  const name = status?.keys?.domain || nameIn(location.host);
  const port = status?.kms_port ?? (location.port || 80);
  const origin = `https://${name.includes(':') ? `[${name}]` : name}:${port}`;
  say(headline, reason);
  show('address', origin);
  element('address').href = origin;
  show('commands', `curl -k --fail-with-body ${shellWord(`${origin}/ready`)}`);
  showParts('ended');
  element('keep').hidden = !status?.keys;
}

/** `https://kms.example.com:8000/` and `kms.example.com:8000` both mean the name. */
function nameIn(text) {
  const address = /^(?:https?:\/\/)?(?:\[([^\]]+)\]|([^/:]+))(?::\d+)?(?:\/.*)?$/i.exec(text.trim());
  return address?.[1] ?? address?.[2] ?? text.trim();
}

/** Shows `label` on the button during the call, and a failure in `errorId`. */
async function call(button, label, errorId, method, message) {
  const usual = element(button).textContent;
  pressed = button;
  enableButtons();
  show(errorId, '');
  show(button, label);
  const { isOk, problem } = await ask(`/prpc/Onboard.${method}?json`, message);
  show(button, usual);
  if (isOk && button === 'finish') return say('Starting the KMS …', 'It opens its port anew, with HTTPS.');
  if (button !== 'finish') hasGotKeys = isOk;
  [pressed, shownText] = [null, ''];
  // This comes first, because a new state clears all errors.
  await look();
  enableButtons();
  const step = Object.entries(STEPS).find(([code]) => problem.includes(`[${code}]`))?.[1];
  if (!isOk) show(errorId, `The last attempt failed: ${step ?? problem}`);
}

/** Leaves only the name in that field, so that the operator sees what is used. */
const takeName = (id) => (element(id).value = nameIn(element(id).value));

element('bootstrap').addEventListener('submit', async (event) => {
  event.preventDefault();
  await call('make', 'Making root keys …', 'refused', 'Bootstrap', { domain: takeName('domain') });
});

element('join').addEventListener('submit', async (event) => {
  event.preventDefault();
  // Onboard takes an empty value for any root.
  const root = typedRoot();
  if (root === undefined) return show('not-joined', 'A root public key has 66 hex digits, and begins with 02 or 03.');
  const message = {
    source_url: element('source').value.trim(),
    expected_k256_pubkey: root,
    domain: takeName('own-name'),
  };
  await call('take', 'Joining …', 'not-joined', 'Onboard', message);
});

element('finish').addEventListener('click', () => call('finish', 'Starting …', 'not-finished', 'Finish', {}));

for (const id of ['domain', 'own-name']) element(id).value = nameIn(location.host);
watch(look);
