import {
  ANY_TCB,
  knownImages,
  parseExpectFile,
  publicServices,
  recordedSources,
  unboundGpusIn,
} from '../../src/attestation/index.ts';
import { composeHint } from '../../src/cli/verify/compose-hint.ts';
import { amdProductOfRoot } from '../../src/attestation/roots/amd-roots.ts';
import { readRoot } from '../../src/attestation/roots/given-roots.ts';
import { gpuFacts } from '../../src/attestation/verdict/gpu-facts.ts';
import { judgeAnswer } from '../../src/attestation/verdict/judge-answer.ts';
import { isUndecided } from '../../src/attestation/verdict/summary.ts';
import { withPublished } from '../../src/cli/verify/published.ts';
import { hardwareOf } from '../../src/attestation/verdict/rows.ts';
import { readJson } from '../../src/lib/encoding/json.ts';
import { decodeText } from '../../src/lib/encoding/text.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { readOrThrow } from '../../src/lib/errors/format-error.ts';
import { judgeGpuFile, withGpus } from './gpus.js';

const element = (id) => document.getElementById(id);
const bytesOf = async (file) => new Uint8Array(await file.arrayBuffer());
/** Google's certificates name http URLs, which a page loaded over https may not ask. */
const secureFetch = (url, options) => fetch(url.replace(/^http:/, 'https:'), options);

const RESULTS = {
  passed: '✓ Passed',
  warning: '! Look at it',
  failed: '✗ Failed',
  'not checked': '○ Not checked',
};

async function readWith(reader, file) {
  const bytes = await bytesOf(file);
  return readOrThrow(
    () => reader(bytes),
    (reason) => new Error(`${file.name} ${reason}`),
  );
}

const isOwnRoot = (file) => amdProductOfRoot(readRoot(file, 'a root')) === null;

async function optionsFromForm() {
  const [compose] = element('compose').files;
  const [measurements] = element('measurements').files;
  const [collateral] = element('collateral').files;
  const [minimum] = element('snp-minimum').files;
  const texts = { challenge: 'challenge', appId: 'app-id', reportData: 'report-data', osImageHash: 'os-image' };
  const given = Object.entries(texts).filter(([, id]) => element(id).value.trim() !== '');
  const expected = Object.fromEntries(given.map(([name, id]) => [name, element(id).value]));
  if (compose !== undefined)
    expected.composeHash = new Uint8Array(await crypto.subtle.digest('SHA-256', await compose.arrayBuffer()));
  const at = element('at').value;
  return {
    at: at === '' ? new Date() : new Date(`${at}Z`),
    sources:
      collateral === undefined ? publicServices(secureFetch) : recordedSources(await readWith(decodeText, collateral)),
    roots: await Promise.all([...element('roots').files].map(bytesOf)),
    amdCertificates: await Promise.all([...element('amd-certificates').files].map(bytesOf)),
    sevSnpTcbRequirements: minimum === undefined ? undefined : await readWith(readJson, minimum),
    tcb: ANY_TCB,
    expected,
    images: knownImages(measurements === undefined ? {} : await readWith(readJson, measurements)),
  };
}

const INVITATION = { headline: [element('headline').textContent], reason: element('reason').textContent, state: '' };

/** Number of the newest run; an older one that ends later is not shown. */
let latest = 0;

async function run() {
  const pasted = element('pasted').value.trim();
  const [file] = pasted === '' ? element('evidence').files : [new Blob([pasted])];
  const number = ++latest;
  if (file === undefined) return show(INVITATION);
  show({ headline: ['Checking …'], reason: '', state: '' });
  const shown = await judge(file).catch((error) => ({
    headline: [`This cannot be checked: ${messageChain(error)}`],
    reason: '',
    state: 'refused',
  }));
  if (number === latest) show(shown);
}

async function judge(file) {
  const given = await optionsFromForm();
  const [expectFile] = element('expect').files;
  const published = expectFile === undefined ? {} : parseExpectFile(await bytesOf(expectFile), expectFile.name);
  const typedCount = element('gpus').value === '' ? null : Number(element('gpus').value);
  const expected = withPublished(published, given.expected, typedCount);
  const count = expected.gpus ?? null;
  const options = { ...given, expected };
  const evidence = await bytesOf(file);
  const unbound = unboundGpusIn(evidence);
  if (unbound?.isAlone && expectFile === undefined) return judgeGpuFile(unbound, count, options);
  const { verdict } = await judgeAnswer(evidence, withGpus(evidence, options));
  const { accepted, claims, rows } = verdict;
  if (accepted)
    return { ...answerOf(verdict, rows, options.roots.some(isOwnRoot)), rows, claims, gpus: gpuFacts(verdict.gpus) };
  const [compose] = element('compose').files;
  const hint = composeHint(verdict, compose === undefined ? null : await bytesOf(compose));
  const { headline, reason } = refusalOf(verdict);
  return { headline, reason: hint === null ? reason : `${reason} ${hint}`, state: 'refused', rows, claims };
}

/** Says "this is" only if the operating system was checked too: another one can claim any application. */
function answerOf({ application, checks }, rows, hasOwnRoots) {
  const name = hardwareOf(checks.find((check) => check.name === 'hardware'));
  const hardware = `${hasOwnRoots ? 'hardware that your root certificate vouches for' : 'genuine hardware'} (${name})`;
  if (application === null) return { headline: [`This runs on ${hardware}`], reason: '', state: 'accepted' };
  const isProven = rows.some((row) => row.name === 'operating system' && row.result === 'passed');
  const reason = isProven ? '' : 'Whether that is true depends on the operating system, which was not checked.';
  return {
    headline: [
      isProven ? 'This is application ' : 'This says it is application ',
      tagged('code', application.appId),
      `, on ${hardware}`,
    ],
    reason,
    state: isProven ? 'accepted' : 'unproven',
  };
}

function refusalOf(verdict) {
  const { refusal } = verdict;
  const kinds = {
    VerificationError: 'The evidence is not genuine',
    AppraisalError: 'The hardware is genuine, but this is not acceptable',
    CollateralError: 'Something that the maker of the hardware publishes is missing or invalid',
  };
  return {
    headline: [`${isUndecided(verdict) ? 'Undecided' : 'Refused'}: ${messageChain(refusal)}`],
    reason: `${kinds[refusal.name]} (${refusal.code}).`,
  };
}

function tagged(tag, text) {
  const made = document.createElement(tag);
  made.textContent = text;
  return made;
}

function show({ headline, reason, state, rows = [], claims = null, gpus = [] }) {
  element('verdict').className = `verdict ${state}`;
  element('headline').replaceChildren(...headline);
  element('reason').textContent = reason;
  element('checks').replaceChildren(...rows.map(itemOf));
  element('gpu-section').hidden = gpus.length === 0;
  element('gpu-facts').replaceChildren(...gpus.map(factOf));
  element('details').hidden = claims === null || Object.keys(claims).length === 0;
  element('claims').textContent = JSON.stringify(claims, null, 2);
}

function factOf([name, text]) {
  const fact = document.createElement('div');
  fact.append(tagged('dt', name), tagged('dd', text));
  return fact;
}

function itemOf({ name, result, detail }) {
  const item = document.createElement('li');
  item.className = result.replace(' ', '-');
  item.append(
    tagged('strong', RESULTS[result]),
    tagged('span', name),
    tagged('small', detail.replace(/--gpus (\d+) checks them/, 'enter $1 as the number of its GPUs to check them')),
  );
  return item;
}

element('pasted').addEventListener('input', () => {
  element('evidence').value = '';
  void run();
});
element('form').addEventListener('change', ({ target }) => {
  if (target.id === 'evidence') element('pasted').value = '';
  if (target.id !== 'pasted') void run();
});
element('form').addEventListener('submit', (event) => event.preventDefault());
for (const kind of ['dragover', 'dragleave', 'drop'])
  document.addEventListener(kind, (event) => {
    event.preventDefault();
    document.body.classList.toggle('over', kind === 'dragover');
    if (kind !== 'drop' || event.dataTransfer.files.length === 0) return;
    element('pasted').value = '';
    element('evidence').files = event.dataTransfer.files;
    void run();
  });
