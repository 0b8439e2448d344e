// A fleet whose machines attest their second measurement, as pinned machines do under the VMM of dstack 0.5.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { measurementsOf } from '../../../../src/cli/fleet/machines/machines.ts';
import { sha256 } from '../../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { Operator } from '../../../support/fleet/operator.ts';
import { startPractice } from '../../../support/fleet/practice.ts';

it('gives keys to machines that attest their second measurement, and removes both', { timeout: 180_000 }, async () => {
  const practice = await startPractice();
  onTestFinished(practice.close);
  const operator = new Operator(practice);
  /** A simulated machine has one measurement, which this makes its second. The next command lists the machine again. */
  const deploy = async (command: string, ...names: string[]): Promise<void> => {
    await operator.run(command, 4);
    for (const { name, folder, measurement } of readMachines(practice).filter((one) => names.includes(one.name))) {
      const path = join(folder, 'machine.json');
      const pair = { measurement: hex(sha256(name)), secondMeasurement: measurement };
      writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), ...pair }));
      rmSync(join(folder, 'listed'));
      await operator.editPolicy(`revoke-kms --measurement ${measurement}`);
    }
    await operator.run(command, 4);
    await practice.deploy(...names);
  };
  const expectListed = (count: number): void => {
    expect(operator.policy.kms.mrAggregated).toEqual(readMachines(practice).flatMap(measurementsOf));
    expect(operator.policy.kms.mrAggregated).toHaveLength(count);
  };

  practice.addReplicas('a');
  await deploy('apply', 'a');
  await operator.run('apply');
  expectListed(2);

  practice.removeReplicas('a');
  practice.addReplicas('b', 'c', 'd');
  await deploy('rotate --leaked', 'b', 'c', 'd');
  expect(await operator.run('rotate --leaked --activate')).toContain('b to c');
  expectListed(6);

  const second = String(readMachines(practice).at(-1)?.secondMeasurement);
  practice.removeReplicas('d');
  await operator.run('apply');
  expectListed(4);
  expect(await operator.run('status')).not.toContain('not of this fleet');
  await operator.editPolicy(`allow-kms --measurement ${second}`);
  expect(await operator.run('status', 1)).toContain('the policy allows the retired KMS d');
  await operator.editPolicy(`revoke-kms --measurement ${readMachines(practice)[0]?.secondMeasurement}`);
  expect(await operator.run('apply', 1)).toContain('the policy no longer allows b');
});
