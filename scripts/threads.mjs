/**
 * Modules that the services start as threads, so nothing imports them: paths in the checkout, without extension. Each has
 * a name of its own, since bundles keep them in one folder.
 */
export const THREADS = ['src/verifier/images/image-worker', 'src/verifier/pool/worker'];
