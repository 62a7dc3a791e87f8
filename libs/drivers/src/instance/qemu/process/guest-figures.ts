import type { InstanceFigures } from '../../capabilities/measuring.js';

/** Half of Prometheus' default timeout. */
const WAIT_MS = 5_000;

/** The agent of a guest with a silent file system hangs when it measures that. It gets one question at a time, and limited time. */
export class GuestFigures {
  private readonly asked = new WeakMap<object, Promise<InstanceFigures | undefined>>();

  /** @returns Undefined without an answer in time. The caller then uses the host's figures. */
  of(vm: object, ask: () => Promise<InstanceFigures | undefined>): Promise<InstanceFigures | undefined> {
    const answer = this.asked.get(vm) ?? this.begin(vm, ask);
    this.asked.set(vm, answer);
    return answer;
  }

  private begin(vm: object, ask: () => Promise<InstanceFigures | undefined>): Promise<InstanceFigures | undefined> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(undefined), WAIT_MS).unref();
      const end = (figures: InstanceFigures | undefined): void => {
        clearTimeout(timer);
        this.asked.delete(vm);
        resolve(figures);
      };
      ask().then(end, () => end(undefined));
    });
  }
}
