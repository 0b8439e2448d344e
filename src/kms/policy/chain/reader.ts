// The parts of the chain policy that need the ABI library, for one `import()`.
export { Chain } from './chain.ts';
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
} from './kms-contract.ts';
export { reviewChain } from './review.ts';
export { decide, usesLegacyDeviceIds } from './verdict.ts';
