// @ts-check
// Puts what judge-form.ts returns on the page. All of it is set as text.
import { gpuFacts } from '../../src/attestation/verdict/gpu-facts.ts';
import { printable } from '../../src/lib/encoding/printable.ts';
import { element } from '../parts.js';

/** @import { EvidenceVerdict, Row } from '../../src/attestation/verdict/verdict.ts' */
/** @import { Shown } from './judge-form.ts' */

const RESULTS = { passed: '✓ Passed', warning: '! Warning', failed: '✗ Failed', 'not checked': '○ Not checked' };

/**
 * An empty headline takes the verdict off the page.
 * @param {Pick<Shown, 'headline'> & Partial<Shown>} shown
 */
export function showResult({ headline, state, summary = '', notes = [], verdict = null }) {
  const { rows = [], gpus = [], claims = {} } = verdict ?? {};
  element('verdict').hidden = headline === '';
  element('verdict').className = `verdict ${state ?? ''}`;
  element('headline').textContent = headline;
  element('summary').replaceChildren(...withHashes(summary));
  element('notes').replaceChildren(...notes.map((note) => tagged('p', note)));
  element('checks').hidden = rows.length === 0;
  element('checks').replaceChildren(...rows.map((row) => itemOf(row, verdict?.summary ?? '')));
  const facts = verdict?.accepted ? factsOf(verdict) : [];
  element('fact-section').hidden = facts.length === 0;
  element('facts').replaceChildren(...facts.map(factOf));
  element('gpu-section').hidden = gpus.length === 0;
  element('gpu-facts').replaceChildren(...gpuFacts(gpus).map(factOf));
  element('details').hidden = Object.keys(claims).length === 0;
  element('claims').textContent = JSON.stringify(claims, null, 2);
}

/** @param {EvidenceVerdict} verdict */
function factsOf({ application, claims }) {
  const { appId, instanceId } = application ?? {};
  const epoch = typeof claims['appEpoch'] === 'number' ? String(claims['appEpoch']) : '';
  const facts = {
    'application id': appId,
    'instance id': instanceId,
    'app epoch': epoch,
    'valid until': claims['validUntil'],
  };
  return Object.entries(facts).flatMap(([name, value]) => (typeof value === 'string' && value ? [[name, value]] : []));
}

/**
 * @param {Row} row
 * @param {string} summary
 */
function itemOf({ name, result, detail }, summary) {
  const said = result !== 'passed' && summary.endsWith(`: ${detail}`) ? 'as said above' : detail;
  const item = tagged(
    'li',
    tagged('span', name),
    tagged('strong', RESULTS[result]),
    tagged('small', ...withHashes(said)),
  );
  item.className = result.replace(' ', '-');
  return item;
}

/** @param {readonly string[]} fact its name and text */
const factOf = ([name = '', text = '']) => tagged('div', tagged('dt', name), tagged('dd', ...withHashes(text)));

/** @param {string} text */
const withHashes = (text) =>
  printable(text)
    .split(/\b([0-9a-f]{16,})\b/)
    .map((part, at) => (at % 2 === 0 ? part : tagged('code', part)));

/**
 * @param {string} tag
 * @param {(Node | string)[]} content
 */
function tagged(tag, ...content) {
  const made = document.createElement(tag);
  made.append(...content);
  return made;
}
