/** Adds a line to the output of the running test. It is shown if the test fails, or with `--reporter=default`. */
// oxlint-disable-next-line no-console
export const remark = (line: string): void => console.info(line);
