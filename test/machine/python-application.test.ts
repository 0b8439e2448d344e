import { expect, it, onTestFinished } from 'vitest';
import { CHECKOUT, startLaptop } from '../support/machine/laptop.ts';
import { blocksOf, examplesOf, patternOf } from '../support/page.ts';

it('the guide runs the container of the Python example on an engine, with its secret', async () => {
  const laptop = await startLaptop();
  onTestFinished(() => laptop.stop());
  await laptop.run(`mkdir signer && cp -R ${CHECKOUT}/examples/python/. ${CHECKOUT}/sdk/python/dstack signer`);
  const blocks = blocksOf('examples/python/README.md').filter(({ mark }) => mark === 'machine');
  expect(blocks).not.toEqual([]);
  for (const { command, output } of blocks.flatMap(examplesOf)) {
    const printed = await laptop.run(`cd signer; ${command} 2>&1`);
    if (output !== '') expect(`${printed}\n`, command).toMatch(patternOf(output));
  }
});
