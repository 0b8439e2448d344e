// @ts-check
// Before the TypeScript SDK is packed, in its folder. npm packs every file whose name resembles README or LICENSE,
// such as an editor's README.md.bak, whatever the package's list of files says.
import { readdirSync } from 'node:fs';

const ALWAYS_PACKED = /^(readme|copying|licen[cs]e)(\..*[^~$])?$/i;
const OURS = ['README.md', 'LICENSE'];

const others = readdirSync('.').filter((name) => ALWAYS_PACKED.test(name) && !OURS.includes(name));
if (others.length > 0) {
  console.error(`npm would pack ${others.join(' and ')} because of the name. Move that out of ${process.cwd()}.`);
  process.exit(1);
}
