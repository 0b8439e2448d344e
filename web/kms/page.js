// @ts-check
import { ask, caKeyEnd, element, show, showValues, watch } from './parts.js';

/**
 * @typedef {{ k256_pubkey: string, ca_pubkey: string }} Root
 * @typedef {object} Status the response of `/status.json`
 * @property {string} site_name
 * @property {boolean} simulated
 * @property {boolean} ready
 * @property {{ name: string, status: string, reason: string }[]} checks
 * @property {Root[]} roots
 */

/** The text of the answer that the page shows. */
let shownText = '';

async function look() {
  const { isOk, text, json, problem } = await ask('/status.json');
  if (isOk && text === shownText) return;
  shownText = text;
  element('identity').hidden = !isOk;
  if (isOk) return showStatus(json);
  element('problems').hidden = true;
  say('It is not known whether this KMS is ready', problem, 'refused');
}

/** @param {Status} status */
function showStatus({ site_name, simulated, ready, checks, roots }) {
  document.title = site_name === '' ? 'dstack KMS' : `${site_name}: dstack KMS`;
  show('site', site_name || 'dstack KMS');
  element('simulated').hidden = !simulated;
  const hardware = simulated ? ' (simulated hardware)' : '';
  if (ready)
    say(
      `This KMS is ready${hardware}`,
      'It gives keys to the applications that its policy allows.',
      simulated ? 'unproven' : '',
    );
  else say(`This KMS is not ready${hardware}`, 'Applications should get their keys from another replica.', 'refused');
  const problems = checks.filter(({ status }) => status !== 'ok');
  element('problems').hidden = problems.length === 0;
  showValues(
    'problem-values',
    problems.map(({ name, status, reason }) => [`${name}: ${status}`, reason]),
  );
  showValues('roots', roots.map(rootRows).toReversed().flat());
}

/** @param {Root} root @param {number} epoch @param {Root[]} roots */
function rootRows({ k256_pubkey, ca_pubkey }, epoch, roots) {
  const which = roots.length === 1 ? '' : `, root epoch ${epoch}${epoch === roots.length - 1 ? ' (current)' : ''}`;
  return [
    [`Root public key${which}`, k256_pubkey],
    [`CA key${which}`, `ends in ${caKeyEnd(ca_pubkey)}`],
  ];
}

/** @param {string} headline @param {string} reason @param {string} state */
function say(headline, reason, state) {
  element('verdict').className = `verdict ${state}`;
  show('headline', headline);
  show('reason', reason);
}

watch(look);
