import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseDeviceChain, parseGpuBundle } from '../../../../src/attestation/gpu/evidence.ts';
import { capture, captureJson, capturePath, captureText } from '../../../support/conformance.ts';
import { OTHER_DEMANDS } from '../../../support/verifier/one-check.ts';

const DSTACK = join(import.meta.dirname, '../../../../bin/dstack.mjs');

/** The exit status of the command, then what it prints. */
function dstack(folder: string, line: string, input = ''): string {
  const options = { cwd: capturePath(folder), input, encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    [DSTACK, ...line.split(' '), `--accept=${OTHER_DEMANDS.join()}`],
    options,
  );
  return `${status} ${stdout}${stderr}`;
}

describe('evidence from production', { timeout: 60_000 }, () => {
  const ofAnswers = '--at 1786622400 --collateral answers/collateral.json --compose answers/app-compose.json';

  it('a quote of body type 4 is up to date', () => {
    const said = dstack(
      'field/tdx',
      'verify v5-td15ex.quote --at 1791504586 --collateral v5-td15ex.collateral.json --json',
    );
    expect([said[0], JSON.parse(said.slice(2))]).toMatchObject([
      '0',
      { accepted: true, claims: { quoteVersion: 5, tcbStatus: 'UpToDate', advisoryIds: [], fmspc: 'b0c06f000000' } },
    ]);
  });

  it.each(['log-as-array', 'intel-quote'])('answers/%s.json is of its application', (name) => {
    expect(dstack('field', `verify answers/${name}.json ${ofAnswers}`)).toMatch(
      /^0 GENUINE, key provider not pinned, application as expected/,
    );
  });

  it('outdated firmware is refused, and in the first line once the named findings are accepted', () => {
    const line = 'verify out-of-date.quote --at 1782892427 --collateral collateral.json';
    const advisories = ['01010', '01036', '01076', '01079', '01099', '01103', '01111'].map((id) => `INTEL-SA-${id}`);
    const refused = dstack('reports/tdx', line);
    const [first = ''] = dstack('reports/tdx', `${line} ${/--accept [\w,-]+/.exec(refused)?.[0]}`).split('\n');
    expect(first).toMatch(/^0 GENUINE, firmware OutOfDate \(/);
    expect(first.match(/INTEL-SA-\d+/g)?.toSorted()).toEqual(advisories);
    expect(refused).toMatch(/^1 REFUSED TCB_STATUS_NOT_ACCEPTED/);
  });

  it('a GPU whose chain ends in zeros is the same GPU', () => {
    expect(parseGpuBundle(capture('field/gpu/chain-with-zeros.json'))).toEqual([
      {
        report: capture('gpu/h100-550/report.bin'),
        certificates: parseDeviceChain(captureText('gpu/h100-550/chain.pem')),
      },
    ]);
    // NVIDIA's recorded answers about it are not all valid on any one day.
    expect(dstack('field', 'verify gpu/chain-with-zeros.json --at 2025-08-21')).toMatch(
      /^3 UNDECIDED .*1 genuine GPU \(GH100, driver 550.90.07\)/,
    );
  });

  it('eight GPUs without their switches are refused, and called genuine', () => {
    expect(dstack('gpu', 'verify ppcie/gpus.json --at 2026-01-01')).toMatch(
      /^1 REFUSED GPU_PROTECTED_PCIE_INCOMPLETE: the 8 GPUs are genuine/,
    );
  });

  it('a GPU is found in nvidia_payload', () => {
    const payload = JSON.stringify({ evidence_list: captureJson('field/gpu/chain-with-zeros.json') });
    const answer = JSON.stringify({
      ...captureJson<object>('field/answers/intel-quote.json'),
      nvidia_payload: payload,
    });
    expect(dstack('field', `verify - ${ofAnswers} --gpus 1`, answer)).toMatch(
      /^3 .*1 genuine GPU.*nothing binds[^]*passed +application/,
    );
  });
});

describe('input as people save and type it', { timeout: 60_000 }, () => {
  const WORDS: Readonly<Record<string, RegExp>> = {
    'exit 0': /^0 SIMULATED/,
    'exit 0 for that day, or exit 2 naming --at': /^2 [^]*--at must be/,
    'exit 0, or exit 2 naming event_log': /^0 SIMULATED, application and KMS as expected/,
    'exit 1: it would match without the final newline': /^1 [^]*would match without the final newline\./,
    'exit 1: it would match without the byte order mark': /^1 [^]*would match without the byte order mark\./,
    'says that this is no app-compose.json': /^1 [^]*is no app-compose\.json/,
    'exit 2: it is a web page': /^2 [^]*it is a web page/,
    'exit 2: hex with an odd number of digits': /^2 [^]*hex with an odd number of digits/,
    'exit 2: suggests https://': /^2 [^]*https:\/\/127/,
  };
  const cases = captureJson<{ run?: string; right: string }[]>('inputs/cases.json');

  it.each(cases.filter(({ run }) => run?.startsWith('dstack verify ')))('$run: $right', ({ run = '', right }) => {
    // The case allows UTF-16, which no command reads.
    const expected = run.includes('evidence/utf16') ? /^2 [^]*save it as UTF-8/ : (WORDS[right] ?? right);
    expect(dstack('inputs', run.slice('dstack '.length))).toMatch(expected);
  });
});
