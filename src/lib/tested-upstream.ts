/**
 * The newest release of Dstack-TEE/dstack that this project is tested with. No boot of a later release is predicted.
 * Raise it only after `npm test -- upstream` has passed with that release's programs.
 */
export const TESTED_UPSTREAM_TAG = 'v0.6.9';
