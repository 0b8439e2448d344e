/** Milliseconds for which an unanswered request delays the next identical one. */
const PATIENCE_MS = 1_000;

/**
 * Sends identical requests one at a time. A caller who comes while one is in flight shares the next one, which is sent
 * when the current one ends. So no caller gets an answer to a request sent before it asked, and a caller who stops
 * waiting does not cancel the request for the others.
 */
export class SharedQuestions {
  readonly #underWay = new Map<string, Promise<unknown>>();
  readonly #next = new Map<string, Promise<unknown>>();

  /** @param question identifies the request, the type of its answer included */
  ask<T>(question: string, send: () => Promise<T>): Promise<T> {
    const joined = this.#next.get(question);
    if (joined !== undefined) return joined as Promise<T>;
    const before = this.#underWay.get(question);
    if (before === undefined) return this.#send(question, send);
    const next = endedOrLate(before).then(() => {
      this.#next.delete(question);
      return this.#send(question, send);
    });
    this.#next.set(question, next);
    return next;
  }

  #send<T>(question: string, send: () => Promise<T>): Promise<T> {
    const answer = send().finally(() => {
      if (this.#underWay.get(question) === answer) this.#underWay.delete(question);
    });
    this.#underWay.set(question, answer);
    return answer;
  }
}

async function endedOrLate(question: Promise<unknown>): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, PATIENCE_MS);
  });
  await Promise.race([question.catch(() => undefined), late]);
  clearTimeout(timer);
}
