import { messageOf } from '@incus/base/fault.js';
import { readSmallFile } from '../files/if-present.js';
import { run } from '../programs/process.js';
import { SharedCalls } from '../programs/shared-calls.js';

const DEADLINE_MS = 10_000;

const askNss = async (uid: number): Promise<string> => (await run(['getent', 'passwd', String(uid)], { timeoutMs: DEADLINE_MS })).stdout;

const nameIn = (passwd: string, uid: number): string | undefined => new RegExp(`^([^:#\\n]+):[^:\\n]*:${uid}:`, 'm').exec(passwd)?.[1];

const localName = (uid: number): string | undefined => (uid === 0 ? 'root' : nameIn(readSmallFile('/etc/passwd') ?? '', uid));

/** The names of the host's users. `getpwuid` would stop this process for as long as a directory server is silent. */
export class UserNames {
  private readonly learned = new Map<number, string | undefined>();
  private readonly calls = new SharedCalls<string>(DEADLINE_MS, () => new Error('NSS did not answer in time'));

  constructor(private readonly ask = askNss) {}

  /** @returns `uid=N` for a user who is not in `/etc/passwd`, and for whom {@link learn} has found no name */
  of(uid: number): string {
    return localName(uid) ?? this.learned.get(uid) ?? `uid=${uid}`;
  }

  /** Asks NSS about a user who is not in `/etc/passwd`. Never rejects: without an answer, the last name stays. */
  async learn(uid: number): Promise<void> {
    try {
      if (localName(uid) === undefined) this.learned.set(uid, nameIn(await this.calls.run(String(uid), () => this.ask(uid)), uid));
    } catch (error) {
      process.emitWarning(`Could not look up the name of user ${uid}: ${messageOf(error)}`);
    }
  }
}

export const userNames = new UserNames();
