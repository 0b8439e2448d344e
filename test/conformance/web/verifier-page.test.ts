import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { h100 } from '../../support/attestation/gpu-vectors.ts';
import { nvidiaRecording } from '../../support/attestation/nvidia-services.ts';
import { needChromium, withPage } from '../../support/chromium.ts';
import { enter } from '../../support/looking.ts';
import { scratch } from '../../support/native/addon.ts';
import { buildVerifierPage, choose, judgeAt, verifySaved } from '../../support/verifier-page.ts';

test('the page judges a real GPU under the built-in roots', async (context) => {
  needChromium(context);
  const folder = await scratch();
  await writeFile(join(folder, 'gpus.json'), h100.bundle);
  await writeFile(join(folder, 'nvidia.json'), nvidiaRecording(h100));
  await withPage(await buildVerifierPage(folder), join(folder, 'profile'), async (page) => {
    await judgeAt(page, h100.at);
    await enter(page, 'accept', 'recording, any-application, any-os-image');
    await choose(page, 'collateral', [join(folder, 'nvidia.json')]);
    // The capture lacks some of NVIDIA's answers, so the page is undecided, as the command is.
    expect(await verifySaved(page, join(folder, 'gpus.json'))).toMatchObject({
      state: 'unproven',
      headline: "No verdict: the vendor's data is missing",
      summary: expect.stringMatching(/^UNDECIDED .*reports of 1 genuine GPU.* of NVIDIA's answers .* are missing/),
    });
  });
}, 180_000);
