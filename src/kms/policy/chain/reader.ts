// The parts of the chain policy that need the ABI library, for one `import()`.
export { Chain } from './chain.js';
export { appEpoch, currentRoot, generationAt, publicInfo, snpMinimum, verifyContract } from './kms-contract.js';
export { tryChain } from './review.js';
export { decide, usesLegacyDeviceIds } from './verdict.js';
