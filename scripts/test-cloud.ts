// `npm test -- cloud [<vitest's arguments>]`: runs test/cloud in the simulated cloud, on the machines of
// `npm test -- machine`. Needs root and Debian.
import { dirname } from 'node:path';
import { buildCloudImages } from './machine/cloud-images.ts';
import { buildReleasedImage } from './machine/released-image.ts';
import { runInSite } from './machine/site.ts';

process.chdir(dirname(import.meta.dirname));
buildCloudImages();
const files = process.argv.slice(2).filter((word) => !word.startsWith('-'));
if (files.length === 0 || files.some((file) => 'test/cloud/upgrade.test.ts'.includes(file))) buildReleasedImage();
const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'cloud'];
process.exit(await runInSite([process.execPath, ...vitest, ...process.argv.slice(2)]));
