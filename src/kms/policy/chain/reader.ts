// The parts of the chain policy that need the ABI library, for one `import()`.
export { Chain } from './chain.js';
export {
  appEpoch,
  currentRoot,
  generationAt,
  omitsVersion,
  publicFacts,
  publicInfo,
  publishedRoot,
  snpMinimum,
  verifyContract,
} from './kms-contract.js';
export { reviewChain } from './review.js';
export { decide, usesLegacyDeviceIds } from './verdict.js';
