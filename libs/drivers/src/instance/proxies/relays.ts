import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readHelperRecord } from '../../host/helpers/helper-record.js';
import { launchForking } from '../../host/helpers/launch.js';
import { type GuestPlan, Helper } from '../../host/helpers/supervisor.js';
import { inspectProcess, type ProcessIdentity } from '../../host/kernel/detached.js';
import { existsSync, readdirSync } from '../../host/lanes/blocking.js';
import { mkdir } from '../../host/lanes/files.js';
import type { ProxySpec, RelayedProxy } from '../spec/proxy.js';

type RelayPaths = Readonly<Record<'runDir' | 'logDir' | 'sidecarPath', string>>;

/** The place of `bind` and `listen` among the arguments of a relay. */
const BIND_AT = 5;

/** The processes of the proxy devices of one container. Each has the record `proxy.DEVICE` in its run directory. */
export class Relays {
  private readonly byDevice = new Map<string, { readonly helper: Helper; readonly words: readonly string[] }>();

  /** Adopts those that run. Only the instance's spec has the arguments of one that has ended without a daemon. */
  constructor(
    private readonly paths: RelayPaths,
    private readonly owner: GuestPlan,
  ) {
    for (const [device, words] of runningRelays(paths.runDir, owner.name)) this.add(device, words).keep();
  }

  get helpers(): Helper[] {
    return [...this.byDevice.values()].map(({ helper }) => helper);
  }

  /** Starts and ends relays until the container has the wanted ones. Unchanged ones keep their connections. */
  async follow(proxies: readonly ProxySpec[]): Promise<void> {
    const wanted = new Map(proxies.flatMap((proxy) => (proxy.kind === 'relay' ? [[proxy.device, this.wordsOf(proxy)] as const] : [])));
    // Removed first: an address may pass from one to another.
    for (const [device, { helper, words }] of this.byDevice) {
      if (isDeepStrictEqual(words, wanted.get(device))) continue;
      await helper.stop();
      this.byDevice.delete(device);
    }
    for (const [device, words] of wanted) await (this.byDevice.get(device)?.helper ?? this.add(device, words)).ensure();
  }

  private add(device: string, words: readonly string[]): Helper {
    const record = this.recordOf(device);
    const start = async (): Promise<ProcessIdentity> => {
      await mkdir(join(this.paths.logDir, this.owner.name), { recursive: true, mode: 0o700 });
      return launchForking([this.paths.sidecarPath, ...words], record, `Failed to start device "${device}"`);
    };
    const helper = new Helper({ ...this.owner, kind: 'relay', device, find: () => readHelperRecord(record), start });
    this.byDevice.set(device, { helper, words });
    return helper;
  }

  private wordsOf({ device, bind, listen, connect, options }: RelayedProxy): string[] {
    const { name, guest } = this.owner;
    const log = join(this.paths.logDir, name, `proxy.${device.replaceAll('/', '-')}.log`);
    return ['proxy', this.recordOf(device), log, String(guest.init.pid), guest.init.startTicks, bind, listen, connect, options.join(',')];
  }

  /** Device names may have slashes. */
  private recordOf(device: string): string {
    return join(this.paths.runDir, this.owner.name, `proxy.${encodeURIComponent(device)}`);
  }
}

/** By device, the arguments of each relay of an instance that runs. */
export function runningRelays(runDir: string, key: string): Map<string, readonly string[]> {
  const directory = join(runDir, key);
  const relays = new Map<string, readonly string[]>();
  for (const record of existsSync(`${directory}/`) ? readdirSync(directory) : []) {
    const process = record.startsWith('proxy.') ? readHelperRecord(join(directory, record)) : undefined;
    const argv = process && inspectProcess(process.pid)?.argv;
    if (argv !== undefined) relays.set(decodeURIComponent(record.slice('proxy.'.length)), argv.slice(1));
  }
  return relays;
}

/** Where the running relays of an instance listen on the host, as `tcp:0.0.0.0:80`. */
export const relayAddresses = (runDir: string, key: string): string[] =>
  [...runningRelays(runDir, key).values()].flatMap((words) => (words[BIND_AT] === 'host' ? words.slice(BIND_AT + 1, BIND_AT + 2) : []));
