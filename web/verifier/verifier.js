// Reads the form, and verifies when the visitor asks for it. A change of any field takes the verdict off the page.
import { newChallenge } from '../../src/attestation/verdict/challenge.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { VerifyInputError } from '../../src/lib/errors/verify-input-error.ts';
import { element, shellWord, show } from '../parts.js';
import { judgeForm, withoutVerdict } from './judge-form.ts';
import { showResult } from './result.js';

const value = (id) => element(id).value;
const files = (id) => Promise.all([...element(id).files].map(read));
const pasted = (id) => (value(id).trim() === '' ? undefined : new TextEncoder().encode(value(id).trim()));

/** A browser refuses to read a file that has changed since it was chosen. */
async function read(chosen) {
  const content = await chosen.arrayBuffer().catch(() => {
    throw new VerifyInputError('INPUT_UNREADABLE', `${chosen.name} has changed or is gone. Choose it again.`);
  });
  return { name: chosen.name, bytes: new Uint8Array(content) };
}

async function file(id) {
  const [first, ...others] = await files(id);
  if (others.length === 0) return first;
  throw new VerifyInputError('USAGE', `Only one file is judged at a time, and ${others.length + 1} were dropped.`);
}

/** A browser reports half a date as an empty field, and a field with only separators would expect nothing. */
function refuseIncompleteFields() {
  const isIncomplete = (input) => input.validity.badInput || /^[\s,]+$/.test(input.value);
  const field = [...element('form').querySelectorAll('input')].find(
    (one) => !one.closest('[hidden]') && isIncomplete(one),
  );
  if (field === undefined) return;
  const label = [...field.labels[0].childNodes].filter(({ nodeName }) => nodeName !== 'SMALL');
  const name = label.map(({ textContent }) => textContent).join('');
  throw new VerifyInputError('USAGE', `“${name.trim()}” is not complete. Complete it, or empty it.`);
}

/** Aborted when its inputs change. */
let running = new AbortController();
/** The challenge in the link for the visitor. It stays until a verdict, since that link may be open already. */
let challengeByHand = newChallenge();

async function readSource() {
  if (element('from-saved').checked) {
    const evidence = pasted('pasted') ?? (await file('evidence'))?.bytes ?? new Uint8Array();
    return { evidence, challenge: value('challenge'), reportData: value('report-data') };
  }
  return { url: value('url'), challenge: challengeByHand, response: pasted('response') };
}

async function readForm() {
  refuseIncompleteFields();
  return {
    source: await readSource(),
    accept: value('accept'),
    expect: await file('expect'),
    compose: await file('compose'),
    osImage: value('os-image'),
    appId: value('app-id'),
    kmsRoots: value('kms-roots'),
    platforms: value('platforms'),
    gcpProjects: value('gcp-projects'),
    devices: value('devices'),
    mrAggregated: value('mr-aggregated'),
    minTcbEvaluation: value('min-tcb-evaluation'),
    measurements: await file('measurements'),
    snpMinimum: await file('snp-minimum'),
    gpus: value('gpus'),
    gpuTolerate: value('gpu-tolerate'),
    collateral: await file('collateral'),
    roots: await files('roots'),
    amdCertificates: await files('amd-certificates'),
    at: value('at'),
  };
}

/** Without cookies or a referrer, and only while `signal` lasts. */
const privateFetch = (signal) => (url, options) =>
  fetch(url, {
    ...options,
    credentials: 'omit',
    referrerPolicy: 'no-referrer',
    signal: AbortSignal.any([signal, options.signal]),
  });

async function verify() {
  running.abort();
  running = new AbortController();
  const { signal } = running;
  showResult({ headline: 'Checking …' });
  const shown = await readForm()
    .then((form) => judgeForm(form, { fetch: privateFetch(signal), now: new Date() }))
    .catch((error) =>
      error instanceof VerifyInputError
        ? withoutVerdict(error)
        : { headline: 'No verdict: this page failed', state: 'refused', summary: messageChain(error) },
    );
  if (signal.aborted) return;
  if (shown.requestByHand) return offerRequestByHand(shown.requestByHand);
  // The copy of `dstack dev` begins with a verdict on its own address, where it passes on the agent's evidence.
  if (shown.verdict && value('url') === location.origin && ['127.0.0.1', 'localhost'].includes(location.hostname)) {
    show('own-address', location.origin);
    element('own-agent').hidden = false;
  }
  // A challenge serves one verdict, or an old response would pass as fresh.
  if (shown.verdict) forgetRequestByHand();
  // The next steps name fields of that section.
  if (shown.verdict?.nextSteps.length) element('accept').closest('details').open = true;
  showResult(shown);
  element('verdict').scrollIntoView();
}

function offerRequestByHand(url) {
  showResult({ headline: '' });
  element('by-hand-link').href = url;
  // -g leaves the brackets of an IPv6 address alone.
  show('curl', `curl -gk ${shellWord(url)}`);
  element('by-hand').hidden = false;
  element('by-hand-title').focus();
  element('by-hand-title').scrollIntoView();
}

function forgetRequestByHand() {
  challengeByHand = newChallenge();
  element('by-hand').hidden = true;
  element('response').value = '';
}

function changed({ id }) {
  running.abort();
  showResult({ headline: '' });
  if (['url', 'from-url', 'from-saved'].includes(id)) forgetRequestByHand();
  if (id === 'pasted') element('evidence').value = '';
  if (id === 'evidence') element('pasted').value = '';
  element('live').hidden = element('from-saved').checked;
  element('saved').hidden = !element('from-saved').checked;
  for (const box of document.querySelectorAll('.file')) box.classList.toggle('chosen', box.firstChild.value !== '');
  for (const section of element('form').querySelectorAll('details')) {
    const filled = [...section.querySelectorAll('input')].filter((input) => input.value !== '').length;
    if (filled === 0) delete section.firstElementChild.dataset.filled;
    else section.firstElementChild.dataset.filled = filled;
  }
}

/** A browser has no way of its own to empty a file field. */
function addRemoveButton(input) {
  const box = Object.assign(document.createElement('div'), { className: 'file' });
  const button = Object.assign(document.createElement('button'), { type: 'button', className: 'second' });
  button.textContent = 'Remove';
  button.ariaLabel = `Remove: ${input.labels[0].textContent.trim()}`;
  button.addEventListener('click', () => {
    input.value = '';
    input.focus();
    changed(input);
  });
  input.replaceWith(box);
  box.append(input, button);
}

for (const input of document.querySelectorAll('input[type=file]')) addRemoveButton(input);
element('form').addEventListener('input', ({ target }) => changed(target));
element('form').addEventListener('submit', (event) => {
  event.preventDefault();
  void verify();
});
// A file that is dropped beside the file fields is evidence. The browser would leave the page to show it.
for (const kind of ['dragover', 'drop'])
  document.addEventListener(kind, (event) => {
    if (event.target.type === 'file' || !event.dataTransfer.types.includes('Files')) return;
    event.preventDefault();
    if (kind !== 'drop') return;
    element('from-saved').click();
    element('evidence').files = event.dataTransfer.files;
    changed(element('evidence'));
  });
changed(element('form'));
