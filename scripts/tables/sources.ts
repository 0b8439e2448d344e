import { registerHooks } from 'node:module';

/** Lets later imports load src/ without a build. Its files name each other by their compiled names. */
export function loadFromSources(): void {
  registerHooks({
    resolve(specifier, context, next) {
      const isOurs = specifier.startsWith('.') && context.parentURL?.endsWith('.ts') === true;
      return next(isOurs ? specifier.replace(/\.js$/, '.ts') : specifier, context);
    },
  });
}
