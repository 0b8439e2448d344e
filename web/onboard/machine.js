// The first step: is this the operator's machine, and what does its policy say?
import { element, show, showValues } from './parts.js';

const VALUES = ['mr_aggregated', 'os_image_hash', 'device_id'];
/** Words in the reasons of policies (notes/kms.md section 16.3), only to show each beside its value. */
const ABOUT = { mr_aggregated: /aggregated MR/i, os_image_hash: /OS image/i, device_id: /device/i };
const BADGES = {
  allowed: ['Registered', 'good'],
  denied: ['Not registered', 'open'],
  undecided: ['No answer', 'open'],
  'not asked': ['Not checked', 'open'],
};

let machine = null;
let registration = null;

export function showMachine(status) {
  ({ machine, registration } = status);
  const { state, reason } = registration;
  const [badge, kind] = BADGES[state];
  show('registration', badge);
  element('registration').className = `badge ${kind}`;
  element('identity').hidden = machine === null;
  show('no-machine', machine === null ? reason : '');
  if (machine === null) return;
  show('kind', `It says that it is a machine with ${machine.platform}.`);
  for (const name of VALUES) show(name, machine[name] || 'none');
  show('about-machine', reason === '' || refusedValue() !== undefined ? '' : `The policy says: ${reason}`);
  const more = Object.entries(machine).filter(([name, value]) => !VALUES.includes(name) && value.length > 0);
  showValues('more', more);
  compare();
}

function refusedValue() {
  const { state, reason } = registration;
  return state === 'denied' ? VALUES.find((name) => ABOUT[name].test(reason)) : undefined;
}

/** Marks each value that the operator has computed too, and offers the policy entry when both are the same. */
function compare() {
  const pasted = element('computed').value.trim().toLowerCase();
  const computed = new Set(pasted.match(/(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])/g));
  const isSame = (name) => computed.has(machine[name]);
  for (const name of VALUES) {
    const note = element(`about-${name}`);
    note.className = isSame(name) ? 'same' : 'refusal';
    show(note.id, isSame(name) ? '✓ As you computed' : name === refusedValue() ? 'Not in your policy' : '');
  }
  const isExpected = isSame('mr_aggregated') && isSame('os_image_hash');
  show('comparison', pasted === '' ? '' : comparison(computed));
  element('register').hidden = !isExpected || registration.state === 'allowed';
  if (isExpected) showEntry();
}

/** Only a hash that the machine does not have is a reason for alarm. */
function comparison(computed) {
  if (computed.size === 0)
    return 'This holds no hash. The measurement and the hash of the image have 64 hex digits each.';
  const [hasMeasurement, hasImage] = [computed.has(machine.mr_aggregated), computed.has(machine.os_image_hash)];
  if (hasMeasurement && hasImage) return 'This is the machine you expect.';
  const own = Object.values(machine);
  if ([...computed].some((hash) => !own.includes(hash)))
    return `The ${hasMeasurement ? 'image' : 'measurement'} is another one. Find out why before you register anything, and remove whatever else was registered for this KMS.`;
  if (hasMeasurement) return 'The measurement is the same. Paste the hash of the image too.';
  return hasImage
    ? 'The image is the same. Paste the measurement too.'
    : 'Paste the measurement and the hash of the image.';
}

function showEntry() {
  const { mr_aggregated, os_image_hash, device_id, eth_rpc_url: url, kms_contract_address: contract } = machine;
  if (url !== '' && contract !== '') {
    const calls = { addOsImageHash: os_image_hash, addKmsAggregatedMr: mr_aggregated, addKmsDevice: device_id };
    const lines = Object.entries(calls).map(
      ([name, value]) => `cast send --rpc-url ${url} ${contract} '${name}(bytes32)' 0x${value}`,
    );
    show('where', 'Register it with the contract, as its owner:');
    show('entry', lines.join('\n'));
    return;
  }
  const entry = { osImages: [os_image_hash], kms: { mrAggregated: [mr_aggregated], devices: [device_id] } };
  show('where', 'Add this to the policy that core.auth_api names:');
  show('entry', JSON.stringify(entry, null, 2));
}

element('computed').addEventListener('input', compare);
