import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { EGRESS_REASONS, type EgressCause, type EgressEntry } from '@incus/api/instances/egress.js';
import { allowsEgress } from '@incus/api/instances/egress-config.js';
import { Fault, ON_THIS_HOST } from '@incus/base/fault.js';
import { readSmallFile } from '../../host/files/if-present.js';
import { readHelperRecord } from '../../host/helpers/helper-record.js';
import { launchDetached } from '../../host/helpers/launch.js';
import { Helper } from '../../host/helpers/supervisor.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { mkdir, rm } from '../../host/lanes/files.js';
import { change, runStep } from '../../host/lanes/steps.js';
import { USERS } from '../../host/programs/confinement.js';
import { connectToSocket } from '../../host/sockets/unix-connection.js';
import type { EgressGuest } from '../config/egress-spec.js';
import { type GatewayState, RESOLVER_FILES, RESOLVER_VERSION, type ResolverReply, type ResolverRequest } from './gateway-state.js';

const ANSWER_MS_MAX = 20_000;

/** The bundle beside the daemon's, or the compiler's output. */
const SCRIPT = import.meta.url.endsWith('.cjs') ? 'incusd-resolver.cjs' : '../../../dist/network/egress/resolver/main.js';

/** The daemon's side of the process in `resolver/`, which outlives it. The owner makes one change at a time. */
export class GatewayResolver {
  private readonly process: Helper;
  /** The state that the process is known to have. */
  private applied: string | undefined;

  /** @param reconcile Calls {@link apply}, when the process has ended. */
  constructor(
    private readonly directory: string,
    private readonly socketDirectory: string,
    reconcile: () => Promise<void>,
  ) {
    const find = (): ProcessIdentity | undefined => readHelperRecord(this.path('process'));
    this.process = new Helper({ kind: 'resolver', find, start: () => this.start(), reconcile });
  }

  async add({ id }: EgressGuest): Promise<void> {
    const refused = this.path(`${id}.refused`);
    await mkdir(this.directory, { recursive: true });
    await runStep(change.writeFile(refused, '', { flag: 'a', mode: 0o600 }), change.chown(refused, USERS.egress, 0));
  }

  remove({ id }: EgressGuest): Promise<void> {
    return rm(this.path(`${id}.refused`), { force: true });
  }

  /**
   * Starts it if need be. When this returns, the connections that the state forbids have ended.
   * @param beforeStart Also runs before the resolver of an earlier release is replaced.
   */
  async apply(state: GatewayState, beforeStart: () => Promise<void>): Promise<void> {
    const text = JSON.stringify(state);
    if (text === this.applied && (await this.process.find()) !== undefined) return;
    const isFirst = this.applied === undefined;
    this.applied = undefined;
    const { problem } = await this.load(text, isFirst ? beforeStart : undefined).catch(async (error: unknown) => {
      // Its old state may allow too much.
      await this.process.stop();
      throw error;
    });
    if (problem !== undefined) throw new Fault('internal', problem, ON_THIS_HOST);
    this.applied = text;
  }

  stop(): Promise<void> {
    this.applied = undefined;
    return this.process.stop();
  }

  refusals({ id }: EgressGuest): EgressEntry[] {
    const records = (readSmallFile(this.path(`${id}.refused`)) ?? '').matchAll(/^(\d+) (\d{11}) (\S+) (\d+) (\S+)/gm);
    return [...records]
      .filter(([, , , reason = '']) => Object.hasOwn(EGRESS_REASONS, reason))
      .map(([, count, seconds, reason, port, destination = '']) => ({
        destination,
        protocol: port === '0' ? 'dns' : 'tcp',
        port: Number(port),
        reason: reason as EgressCause,
        count: Number(count),
        last_at: new Date(Number(seconds) * 1_000).toISOString(),
      }));
  }

  /** The firewall knows only addresses. A refused port of a name that the guest has looked up is shown with that name. */
  async withNames(guest: EgressGuest, refusals: readonly EgressEntry[]): Promise<readonly EgressEntry[]> {
    if (refusals.length === 0 || this.applied === undefined || (await this.process.find()) === undefined) return refusals;
    const { names = {} } = await this.ask({ do: 'names', guest: guest.id });
    return refusals.map((refusal) => {
      const name = names[refusal.destination];
      if (name === undefined || refusal.protocol !== 'tcp' || allowsEgress(guest.allow, { name, port: refusal.port })) return refusal;
      return { ...refusal, destination: name, reason: 'not-allowed' };
    });
  }

  private async load(text: string, beforeStart: (() => Promise<void>) | undefined): Promise<ResolverReply> {
    const file = this.path(RESOLVER_FILES.state);
    await mkdir(this.directory, { recursive: true });
    await runStep(
      change.chmod(this.directory, 0o711),
      change.writeFile(`${file}.new`, text, { mode: 0o400 }),
      change.chown(`${file}.new`, USERS.egress, 0),
      change.rename(`${file}.new`, file),
    );
    if ((await this.process.find()) !== undefined) {
      const reply = await this.ask({ do: 'load' });
      if (reply.version === RESOLVER_VERSION) return reply;
    }
    await beforeStart?.();
    if ((await this.process.find()) !== undefined) await this.process.stop();
    await this.process.ensure();
    return this.ask({ do: 'load' });
  }

  private async ask(request: ResolverRequest): Promise<ResolverReply> {
    const socket = await connectToSocket(this.directory, RESOLVER_FILES.control);
    const silent = (): Fault => new Fault('unavailable', 'The resolver of the egress gateway does not answer', ON_THIS_HOST);
    socket.setTimeout(ANSWER_MS_MAX, () => socket.destroy(silent()));
    socket.setEncoding('utf8').write(`${JSON.stringify(request)}\n`);
    const answer = (await socket.toArray()).join('');
    if (answer === '') throw silent();
    return JSON.parse(answer) as ResolverReply;
  }

  private async start(): Promise<ProcessIdentity> {
    const log = this.path('resolver.log');
    const script = fileURLToPath(new URL(SCRIPT, import.meta.url));
    await mkdir(this.socketDirectory, { recursive: true, mode: 0o700 });
    return launchDetached([process.execPath, script, String(USERS.egress), this.socketDirectory], {
      log,
      record: this.path('process'),
      cwd: this.directory,
      isReady: () => /^ready$/m.test(readSmallFile(log) ?? ''),
      waitMs: ANSWER_MS_MAX,
      failure: (how, output) => new Fault('internal', `The resolver of the gateway did not start: ${output || how}`, ON_THIS_HOST),
    });
  }

  private path(name: string): string {
    return join(this.directory, name);
  }
}
