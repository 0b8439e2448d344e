import { DefaultReporter, type TestCase, type TestModule, type TestModuleState } from 'vitest/node';

/** Prints the totals, and the names and the output of failed tests alone. A terminal also shows the progress. */
export class ShortReporter extends DefaultReporter {
  constructor() {
    super({ silent: 'passed-only' });
  }

  protected override printTestModule(module: TestModule): void {
    if (module.state() === 'failed') super.printTestModule(module);
  }

  protected override printTestCase(moduleState: TestModuleState, test: TestCase): void {
    if (test.result().state === 'failed') super.printTestCase(moduleState, test);
  }
}
