/**
 * The options that a newcomer adds after a refusal of `dstack verify`: for each next step, the first that it names and
 * that they have a value for.
 * @param values by option, for those whose value the step leaves open
 */
export function optionsOfSteps(steps: readonly string[], values: Readonly<Record<string, string>>): string[] {
  return steps.flatMap((step) => {
    for (const [, option = '', named = ''] of step.matchAll(/(--[a-z-]+) (<\w+>|[\w,-]+)/g)) {
      const value = named.startsWith('<') ? values[option] : named;
      if (value !== undefined) return [option, value];
    }
    return [];
  });
}
