import { Fault, publicMessageOf } from './fault.js';

type Step = { readonly what: string; readonly run: () => Promise<void> | void };

/**
 * Undo stack of a multi-step change. Register the undo of a step as soon as the step has an effect.
 *
 * 1. Steps run newest first.
 * 2. A step that fails does not stop the others.
 * 3. What could not be undone is reported together with the cause, never swallowed.
 */
export class Undo {
  private steps: Step[] = [];

  add(what: string, run: () => Promise<void> | void): void {
    this.steps.push({ what, run });
  }

  /** The change is complete: nothing will be undone. */
  commit(): void {
    this.steps = [];
  }

  /** Runs every registered step and returns what failed, in words. */
  async rollback(): Promise<string[]> {
    const failures: string[] = [];
    for (let step = this.steps.pop(); step !== undefined; step = this.steps.pop()) {
      try {
        await step.run();
      } catch (error) {
        failures.push(`${step.what}: ${publicMessageOf(error)}`);
      }
    }
    return failures;
  }

  /** Runs `work`; if it throws, undoes what it registered and rethrows, saying which steps could not be undone. */
  static async run<T>(work: (undo: Undo) => Promise<T>): Promise<T> {
    const undo = new Undo();
    try {
      const result = await work(undo);
      undo.commit();
      return result;
    } catch (error) {
      const leftBehind = await undo.rollback();
      if (leftBehind.length === 0) throw error;
      const kind = error instanceof Fault ? error.kind : 'internal';
      const message = `${publicMessageOf(error)}. Could not undo all of it: ${leftBehind.join('; ')}`;
      throw new Fault(kind, message, { leftBehind }, { cause: error });
    }
  }
}
