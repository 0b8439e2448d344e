// The programs of this directory take the product from its build, which a machine without a compile cache loads faster.
import { registerHooks } from 'node:module';

const root = new URL('../../../../', import.meta.url).href;

registerHooks({
  resolve(specifier, context, next) {
    if (!specifier.startsWith('.') || context.parentURL?.startsWith(`${root}test/`) !== true)
      return next(specifier, context);
    const { href } = new URL(specifier, context.parentURL);
    const compiled = href.replace(root, `${root}dist/`).replace(/\.ts$/, '.js');
    return next(href.startsWith(`${root}test/`) ? href : compiled, context);
  },
});
