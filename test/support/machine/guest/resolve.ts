// Lets Node run the programs of this folder as they are: the product comes from its build, test code from its source.
import { existsSync } from 'node:fs';
import { registerHooks } from 'node:module';

const root = new URL('../../../../', import.meta.url).href;

registerHooks({
  resolve(specifier, context, next) {
    if (!specifier.startsWith('.') || context.parentURL?.startsWith(`${root}test/`) !== true)
      return next(specifier, context);
    const { href } = new URL(specifier, context.parentURL);
    const source = href.replace(/\.js$/, '.ts');
    const isTestCode = href.startsWith(`${root}test/`) && existsSync(new URL(source));
    return next(isTestCode ? source : href.replace(root, `${root}dist/`), context);
  },
});
