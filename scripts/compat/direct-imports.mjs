// @ts-check
// Loaded before a release's program. Its thousand compiled files name each other exactly, and Node would ask the disk about
// each of their imports.
import { registerHooks } from 'node:module';

registerHooks({
  resolve: (name, context, next) =>
    /^\.\.?\/.*\.js$/.test(name) && /\/dist\/(src|gen)\//.test(context.parentURL ?? '')
      ? { url: new URL(name, context.parentURL).href, format: 'module', shortCircuit: true }
      : next(name, context),
});
