/** Finds and kills the processes that a test left running. */
import { randomUUID } from 'node:crypto';
import { closeSync, existsSync, fstatSync, openSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

/** How long processes may take to notice that their parent has ended. */
const GRACE_MS = 3_000;

/** @type {<T>(action: () => T) => T | undefined} */
export function unlessGoneOrForeign(action) {
  try {
    return action();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes(/** @type {NodeJS.ErrnoException} */ (error).code ?? '')) return undefined;
    throw error;
  }
}

/** The start of a process's command line. @param {string} pid */
export const commandOf = (pid) =>
  (unlessGoneOrForeign(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? '').replace(/[\0\s]+/g, ' ').slice(0, 140);

/** A process belongs to a test if it has inherited the test's variable, or lives in the test's own network namespace. */
export class Leftovers {
  #id = randomUUID();
  /** Kept open, so that the kernel cannot give its number to a different namespace. @type {number | undefined} */
  #network;

  environment = { INCUS_TEST_JOB: this.#id };

  /** Call it from time to time while the test runs. @param {number | undefined} pid */
  watch(pid) {
    if (this.#network !== undefined) return;
    const network = unlessGoneOrForeign(() => openSync(`/proc/${pid}/ns/net`, 'r'));
    if (network === undefined) return;
    if (fstatSync(network).ino === statSync('/proc/self/ns/net').ino) closeSync(network);
    else this.#network = network;
  }

  /** @returns The command lines of the killed processes. */
  async kill() {
    const deadline = Date.now() + GRACE_MS;
    while (this.#find().length > 0 && Date.now() < deadline) await setTimeout(100);
    return this.killNow();
  }

  killNow() {
    const killed = this.#find().flatMap((pid) => {
      const command = commandOf(pid);
      return unlessGoneOrForeign(() => process.kill(Number(pid), 'SIGKILL')) ? [command] : [];
    });
    if (this.#network !== undefined) closeSync(this.#network);
    this.#network = undefined;
    return killed;
  }

  #find() {
    const network = this.#network === undefined ? undefined : fstatSync(this.#network).ino;
    /** @param {string} pid */
    const isOurs = (pid) => statSync(`/proc/${pid}/ns/net`).ino === network || readFileSync(`/proc/${pid}/environ`).includes(this.#id);
    return (existsSync('/proc') ? readdirSync('/proc') : []).filter(
      (name) => /^\d+$/.test(name) && unlessGoneOrForeign(() => isOurs(name)),
    );
  }
}
