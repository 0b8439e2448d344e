import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { formsOf, PLATFORMS, startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';

/** A Nitro Enclave measures one image with the application in it. */
const expectedOf = ({ composeFile, osImage }: VerifiableMachine, platform: string): Partial<VerifyCommandOptions> =>
  platform === 'nitro' ? { osImage } : { compose: composeFile };

const UNCHECKED = {
  tdx: '',
  'gcp-tdx': '',
  nitro: ', firmware not checked',
  'nitro-tpm': ', firmware not checked, debug mode not checked',
  'sev-snp': ', firmware not checked',
};

const BASIS: Record<string, string> = {
  'gcp-tdx': ", only Google's vTPM vouches for the image",
  'nitro-tpm': ", only AWS's vTPM vouches for the image",
};

describe.each(PLATFORMS)('evidence of %s', (platform) => {
  it('gets one verdict in every form in which it is handed out', async () => {
    const machine = await startMachine(platform);
    const forms = await formsOf(machine);
    expect(forms.size).toBeGreaterThanOrEqual(10);
    const verdicts: Record<string, string> = {};
    for (const [name, content] of forms) {
      const file = join(machine.agent.directory.path, 'evidence');
      writeFileSync(file, content);
      const { status, lines } = await verify(machine, file, expectedOf(machine, platform));
      verdicts[name] = `${status} ${lines[0]}`;
    }
    const verdict =
      platform === 'nitro'
        ? '0 SIMULATED, application and operating system as expected'
        : '0 SIMULATED, application as expected, operating system not checked';
    const summaryOf = (name: string) =>
      `${verdict}${UNCHECKED[platform]}, challenge not checked${name === 'a DER certificate' ? ', certificate not checked' : ''}, connection not checked`;
    expect(verdicts).toEqual(Object.fromEntries([...forms.keys()].map((name) => [name, summaryOf(name)])));
  });

  it('is refused for another compose file, in words without a "true"', async () => {
    const machine = await startMachine(platform);
    const other = join(machine.agent.directory.path, 'other.json');
    writeFileSync(other, '{}');
    for (const json of [false, true]) {
      const { status, lines } = await verify(machine, machine.url, { compose: other, json });
      const code = platform === 'nitro' ? 'APPLICATION_NOT_MEASURED' : 'COMPOSE_HASH_MISMATCH';
      expect({ status, says: lines.join('\n') }).toEqual({ status: 1, says: expect.stringContaining(code) });
      expect(lines.join('\n')).not.toContain(json ? '"accepted":true' : 'true');
    }
  });

  it('at a URL, answers a challenge, and its TLS key is attested', async () => {
    const machine = await startMachine(platform);
    const { osImage } = machine;
    const { status, lines } = await verify(machine, machine.url, { ...expectedOf(machine, platform), osImage });
    expect({ status, headline: lines[0] }).toEqual({
      status: 0,
      headline: `SIMULATED, application and operating system as expected${UNCHECKED[platform]}${BASIS[platform] ?? ''}`,
    });
    expect(lines.filter((line) => /^ +(not checked|warning(?! +evidence)|failed)/.test(line))).toEqual(
      platform === 'nitro'
        ? [expect.stringContaining('firmware')]
        : platform === 'sev-snp'
          ? [expect.stringContaining('no minimum TCB')]
          : platform === 'nitro-tpm'
            ? [expect.stringContaining('firmware'), expect.stringContaining('debug mode')]
            : [],
    );
  });
});
