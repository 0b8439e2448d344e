// The contracts' governance, for people and for `--json`.
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import type { View } from '../../../kms/policy/chain/block.ts';
import { type Owner, ownerInWords, type Ownership } from '../../chain/control.ts';
import { utc } from '../../chain/describe.ts';
import { type Governance, ownersIn } from './governance.ts';

export interface ContractReport {
  readonly json: object;
  /** A name and a text each. */
  readonly facts: readonly (readonly [string, string])[];
}

interface Delay {
  /** The least notice of a change to either contract; null if that is unknown, or if neither has an owner. */
  readonly seconds: number | null;
  readonly says: string;
}

export function reportOf({ config, head, confirmed }: View, appId: Hex, governance: Governance): ContractReport {
  const { kms, application, waiting, gaps } = governance;
  const { chainId, kmsContract, quorum } = config;
  const endpoints = config.rpcUrls.map((url) => new URL(url).origin);
  const { number: block, timestamp } = head.header;
  const delay = delayOf(governance);
  return {
    json: {
      chainId,
      block,
      blockTime: utc(timestamp),
      confirmedBlock: confirmed.header.number,
      endpoints,
      quorum,
      kms: { address: kmsContract, ...kms },
      application: { address: appId, ...application },
      delay,
      waiting,
      waitingIsComplete: gaps.length === 0,
      gaps,
    },
    facts: [
      [
        'chain',
        `${chainId}, at block ${block} of ${utc(timestamp)}, by the word of ${quorum} of ${endpoints.join(', ')}`,
      ],
      ['DstackKms', `${kmsContract}, ${ownershipInWords(kms)}`],
      ['DstackApp', `${appId}, ${ownershipInWords(application)}`],
      ['delay', delay.says],
      ...waitingFacts(governance),
    ],
  };
}

function ownershipInWords({ owner, pendingOwner }: Ownership): string {
  const offer = pendingOwner === null ? '' : `, and offered to ${ownerInWords(pendingOwner)}`;
  return `owned by ${ownerInWords(owner)}${offer}`;
}

/** Either contract alone can let other code pass for the application, so the shorter delay counts. */
function delayOf({ kms, application, waiting, gaps }: Governance): Delay {
  const powers = [
    { ownership: kms, contract: 'DstackKms', power: 'allow any image or KMS, or upgrade DstackKms' },
    { ownership: application, contract: 'DstackApp', power: 'allow any version' },
  ].flatMap(({ ownership, contract, power }) =>
    ownersIn(ownership).map((owner) => ({
      seconds: noticeOf(owner),
      who: `the ${owner === ownership.owner ? 'owner' : 'pending owner'} of ${contract}`,
      power,
    })),
  );
  const known = powers.flatMap(({ seconds }) => seconds ?? []);
  const least = Math.min(...known);
  const unknown = powers.find(({ seconds }) => seconds === null);
  if (unknown !== undefined && least > 0)
    return { seconds: null, says: `UNKNOWN: ${unknown.who} may be able to make changes at once` };
  if (least === Infinity) return { seconds: null, says: 'neither contract has an owner who could change it' };
  const quickest = powers
    .filter(({ seconds }) => seconds === least)
    .map(({ who, power }) => `${who} can ${power}`)
    .join(', and ');
  const mayShorten = waiting.some(({ changes }) => changes.some(({ concern }) => concern !== 'routine'));
  if (least > 0 && (mayShorten || gaps.length > 0))
    return { seconds: null, says: `UNKNOWN: it is ${least} s now, but a waiting change may shorten that` };
  const longest = Math.max(...known.filter(Number.isFinite));
  const bypass = longest > least ? `. That BYPASSES the timelock of ${longest} s` : '';
  return {
    seconds: least,
    says: `${least === 0 ? 'NONE: at any moment' : `${least} s: after that`}, ${quickest}${bypass}`,
  };
}

/** Seconds between the announcement of a change and its effect; null if unknown. */
function noticeOf(owner: Owner): number | null {
  if (owner.kind === 'timelock') return owner.delaySeconds;
  if (owner.kind === 'nobody') return Infinity;
  return owner.kind === 'account' || owner.kind === 'safe' ? 0 : null;
}

function waitingFacts({ kms, application, waiting, gaps }: Governance): ContractReport['facts'] {
  const facts = [
    ...waiting.flatMap(({ id, when, changes }) => [
      ['waiting', `operation ${id} ${when}:`] as const,
      ...changes.map(({ says }) => ['', `- ${says}`] as const),
    ]),
    ...gaps.map((gap) => ['waiting', `UNKNOWN whether more is waiting: ${gap}`] as const),
  ];
  if (facts.length > 0) return facts;
  const hasTimelock = [kms, application].flatMap(ownersIn).some(({ kind }) => kind === 'timelock');
  return [['waiting', hasTimelock ? 'nothing in a timelock' : 'without a timelock, no change is announced']];
}
