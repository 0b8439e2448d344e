// A set-up of dstack-node 0.7.0, made with its own guide, command, agent and KMS, and upgraded by the changelog.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { OPERATIONS, Operator, RELEASED } from '../support/cloud-guide/operator.js';
import { CHECKOUT } from '../support/machine/laptop.js';
import { REGISTRY } from '../support/machine/machine.js';

const CHANGELOG = 'CHANGELOG.md';
const [PREPARE, AGENTS, REPLACE, END] = [
  'Prepare the folder',
  'Upgrade the applications',
  'Replace the machines',
  'Fleets',
];
/** The guide of dstack-node 0.7 offered this choice. */
const WEAKER_CHECK =
  's/^\\[core\\]/&\\nenforce_self_authorization = false/; s/^accept = \\[/&"no-self-authorization",/';

describe('a cloud set-up of dstack-node 0.7', () => {
  let operator: Operator;
  let keys: Awaited<ReturnType<Operator['keys']>>;
  // That guide refuses its own first KMS on `dstack-cloud-0.6.0`, so every such set-up has a later image.
  beforeAll(async () => void (operator = await Operator.start({ release: RELEASED, image: 'dstack-cloud-0.6.4' })));
  afterAll(() => operator.cloud.stop());

  it('gives both applications their keys', async () => {
    // The image that the workload of that guide names.
    await operator.run(`skopeo copy --quiet docker://${REGISTRY}/library/node:{26,24}-slim`);
    keys = await operator.setUp('epochs', WEAKER_CHECK);
    expect(await operator.run('dstack --version && admin kms-1 dstack kms status')).toMatch(/^\D*0\.7\.0[^]*0\.7\.0/);
  });

  it('stops at a weak choice that the new KMS would not make by itself', async () => {
    const { run } = operator;
    await run(`unset LAPTOP_DSTACK; CLONE=${CHECKOUT}`);
    const [copy = '', edit = '', check = ''] = operator.commands(CHANGELOG, PREPARE, AGENTS);
    await run(copy);
    expect(await run(`! ${check} 2>&1`)).toContain('core.profile');
    await run(edit);
    expect(await run(`! ${check} 2>&1`)).toContain('insecure_skip_self_authorization');
    await run("sed -i '/^enforce_self_authorization/d' kms.toml");
    await operator.follow(CHANGELOG, PREPARE, AGENTS);
  });

  it('upgrades the enclave under the old KMS, and would stop for an application that needs a proof', async () => {
    const { run } = operator;
    await operator.follow(CHANGELOG, AGENTS, REPLACE);
    expect(await operator.keys()).toEqual(keys);

    const id = await run('cat web.id');
    for (const record of ['.release = "IssueSvid"', '., (.rootEpoch = 1 | .time = "2000")']) {
      const log = `jq -c 'select(.appId == "${id}") | ${record}' releases.jsonl`;
      expect(await run(`! ${log} | jq -rsf needs-proof.jq 2>&1`)).toContain(id);
    }
  });

  it('gives the same keys from each new machine, and a backup of the same root', async () => {
    const { cloud, run } = operator;
    await operator.follow(CHANGELOG, REPLACE, END);
    await operator.setReplicas('kms-3', 'kms-4');
    for (const [fresh, old] of [
      ['kms-3', 'kms-1'],
      ['kms-4', 'kms-2'],
    ] as const) {
      await operator.follow(OPERATIONS, 'Add or replace a KMS', 'Retire a KMS', {
        'NEW=kms-3 SOURCE=kms-1': `NEW=${fresh} SOURCE=${old}`,
      });
      expect(await run(`admin ${fresh} dstack kms status`)).toContain('0.8.0');
      operator.serveFrom(fresh, fresh);
      await operator.follow(OPERATIONS, 'Retire a KMS', 'Google has moved a replica', { 'OLD=kms-1': `OLD=${old}` });
      expect(cloud.google.describe(old)).toBeNull();
      expect(await operator.keys()).toEqual(keys);
    }
    expect(await run('admin kms-4 dstack audit tail --json | jq -s "last.policyHeads | length"')).toBe('2');
    await run('admin kms-4 dstack kms backup --output backup-new.json');
    for (const backup of ['backup-0.json', 'backup-new.json'])
      await run(
        `dstack kms verify-backup ${backup} --expected-root $(jq -r .k256_pubkey root-0.json) --identity security.key`,
      );
  });
});
