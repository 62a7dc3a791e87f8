import { join } from 'node:path';
import { HAPROXY_CONFIG, HaproxyProcess, requireHaproxy, WORKER_ROOT } from '../../haproxy/haproxy.process.js';
import { GATEWAY_CONFIG, GUESTS_MAP, guestsMap } from './gateway-config.js';
import type { GatewayState } from './gateway-state.js';

/** The lines of one command, which must fit into HAProxy's buffer. */
const BATCH = /[^]{1,12000}\n/g;

/** The HAProxy that accepts the connections of guests, and passes them to the resolver. The owner makes one call at a time. */
export class GatewayProxy {
  /** Where the workers find the resolver's sockets. */
  readonly socketDirectory: string;
  private readonly process: HaproxyProcess;
  /** What the workers are known to have. */
  private applied: string | undefined;

  /** @param reconcile Calls {@link apply}, when HAProxy has ended or is outdated. */
  constructor(directory: string, reconcile: () => Promise<void>) {
    this.socketDirectory = join(directory, WORKER_ROOT);
    this.process = new HaproxyProcess(directory, { kind: 'egress', reconcile });
  }

  /** Starts it if need be. */
  async apply(state: GatewayState): Promise<void> {
    const { api } = this.process;
    const map = guestsMap(state.guests);
    const wanted = JSON.stringify(state);
    const isRunning = (await this.process.find()) !== undefined;
    const hasChanged = !isRunning || wanted !== this.applied;
    if (!isRunning) await requireHaproxy('"egress.allow"');
    try {
      if (hasChanged) await this.process.write([[GUESTS_MAP, map]]);
      if (!isRunning || this.process.isOutdated || (await this.process.read(HAPROXY_CONFIG)) !== GATEWAY_CONFIG) {
        await this.process.write([[HAPROXY_CONFIG, GATEWAY_CONFIG]]);
        await this.process.load();
      }
      if (isRunning && hasChanged)
        await api.forEachWorker<unknown>((pid, isCurrent) =>
          // With that table it dials by itself, so the resolver cannot end its connections.
          isCurrent ? this.replaceMap(pid, GUESTS_MAP, map) : api.endIfForeign(pid, (tables) => tables.includes('connections')),
        );
      this.applied = wanted;
    } catch (error) {
      // Its old map may allow too much.
      await this.stop();
      throw error;
    }
  }

  stop(): Promise<void> {
    this.applied = undefined;
    return this.process.stop();
  }

  private async replaceMap(pid: number, name: string, text: string): Promise<void> {
    const { api } = this.process;
    const version = (await api.ask(pid, { line: `prepare map ${name}`, expect: /^New version created: \d+$/ })).replace(/\D/g, '');
    for (const [payload] of text.matchAll(BATCH)) await api.ask(pid, { line: `add map @${version} ${name}`, payload });
    await api.ask(pid, { line: `commit map @${version} ${name}` });
  }
}
