export interface Race<T> {
  /** The next attempt begins after this time, or as soon as one fails. Earlier ones go on. */
  readonly staggerMs: number;
  readonly limitMs: number;
  /** Releases the result of an attempt that has lost. */
  readonly discard?: (result: T) => void;
}

/** @throws AggregateError with the failures in the order of the attempts. One that has not ended is left out. */
export function firstSuccess<T>(attempts: readonly ((signal: AbortSignal) => Promise<T>)[], race: Race<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const running = new Set<AbortController>();
    const failures: unknown[] = [];
    const deadline = setTimeout(giveUp, race.limitMs);
    let stagger: NodeJS.Timeout | undefined;
    let started = 0;
    let isOver = false;

    function end(): void {
      isOver = true;
      clearTimeout(deadline);
      clearTimeout(stagger);
      for (const controller of running) controller.abort();
    }

    function giveUp(): void {
      end();
      reject(new AggregateError(failures.filter(Boolean), 'No attempt has succeeded'));
    }

    function startNext(): void {
      clearTimeout(stagger);
      const index = started;
      const attempt = attempts[index];
      if (attempt === undefined) return running.size === 0 ? giveUp() : undefined;
      const controller = new AbortController();
      started += 1;
      running.add(controller);
      stagger = setTimeout(startNext, race.staggerMs);
      attempt(controller.signal).then(
        (result) => {
          running.delete(controller);
          if (isOver) return race.discard?.(result);
          end();
          resolve(result);
        },
        (error: unknown) => {
          running.delete(controller);
          failures[index] = error;
          if (!isOver) startNext();
        },
      );
    }

    startNext();
  });
}

/** The system error codes of what {@link firstSuccess} has thrown. */
export function failureCodes(error: unknown): string[] {
  if (!(error instanceof AggregateError)) throw error;
  return (error.errors as NodeJS.ErrnoException[]).map(({ code = '' }) => code);
}
