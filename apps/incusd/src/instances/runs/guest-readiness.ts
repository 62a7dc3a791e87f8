import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { within } from '@incus/base/within.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { RunRequest } from '@incus/api/instances/instance-run.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { isFalse } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { StoreOf } from '../../core/store.port.js';
import { networkFacts } from '../../networks/nics/network-facts.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { attachedNics } from '../devices/nic/nic-selectors.js';
import { boundedOutcome, type CommandOutcome } from '../health-checks/bounded-command.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { BOOT_SCRIPT, HANGING_SCRIPT, STILL_BOOTING } from './boot-script.js';
import { until } from '../../core/deadline.js';

const USUAL_TIMEOUT_S = 300;
const TIMEOUT_S_MAX = 86_400;
/** Looking for an address starts no program, so it comes first. A quick guest then needs the script only once. */
const EARLY_ADDRESS_MS = 2_000;
/** After the boot. */
const LATE_ADDRESS_MS = 30_000;
/** The agent of a VM reboots it after it has seeded cloud-init. */
const REBOOT_GAP_MS = 3_000;
const DIAGNOSIS_MS = 5_000;
const NAMED_UNITS_MAX = 5;
const BOOTING = 'its boot has not ended';
const PAUSE_MS = { min: 3, max: 500 };
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin';

/** Says what the guest still lacks. Undefined: nothing. */
type Probe = () => Promise<string | undefined>;

/** Waits until a guest has booted and has an address. From then on, its init no longer empties `/tmp`. */
@Injectable()
export class GuestReadiness {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
  ) {}

  /** @throws Fault if the instance stops, or is not ready in time */
  async wait(instance: InstanceRecord, { timeout, no_wait: isHasty }: RunRequest, cancelled: AbortSignal): Promise<void> {
    cancelled.throwIfAborted();
    const ended = new AbortController();
    const end = (): void => ended.abort();
    const timer = clock.after(Math.min(timeout || USUAL_TIMEOUT_S, TIMEOUT_S_MAX) * 1000, end);
    cancelled.addEventListener('abort', end);
    try {
      const lack = await (isHasty ? this.untilAgent(instance, ended.signal) : this.untilReady(instance, ended.signal));
      cancelled.throwIfAborted();
      if (lack === undefined) return;
      const cause = lack === BOOTING ? await this.whatHangs(instance) : '';
      const remedy = because('unavailable', '', { label: 'Check the image and the network, or do not wait for the guest' });
      throw new Fault('unavailable', `Instance "${instance.name}" did not become ready: ${lack}${cause}`, remedy);
    } finally {
      clearTimeout(timer);
      cancelled.removeEventListener('abort', end);
    }
  }

  private async untilAgent(instance: InstanceRecord, signal: AbortSignal): ReturnType<Probe> {
    return instance.type === 'container' ? undefined : this.poll(instance, () => this.askGuest(instance, ':', signal), Infinity, signal);
  }

  private async untilReady(instance: InstanceRecord, signal: AbortSignal): ReturnType<Probe> {
    const address = this.addressProbe(instance);
    if (isApplication(instance.config)) return this.poll(instance, address, LATE_ADDRESS_MS, signal);
    const boot: Probe = () => this.askGuest(instance, BOOT_SCRIPT, signal);
    if ((await this.poll(instance, address, EARLY_ADDRESS_MS, signal)) !== undefined) {
      const lack = (await this.poll(instance, boot, Infinity, signal)) ?? (await this.poll(instance, address, LATE_ADDRESS_MS, signal));
      if (lack !== undefined) return lack;
    }
    // A DHCP script sets the route and the resolver after the address.
    return this.poll(instance, boot, Infinity, signal);
  }

  /** A probe may fail, as before a VM's agent runs, or hang in a frozen guest. @returns What the guest lacked last. */
  private async poll({ id }: InstanceRecord, probe: Probe, limitMs: number, signal: AbortSignal): ReturnType<Probe> {
    const beganMs = performance.now();
    const givenUp = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }));
    let lack: string | undefined = BOOTING;
    while (!signal.aborted) {
      if (!(await until(() => this.runtime.isActive(id), REBOOT_GAP_MS, 50)))
        throw invalid('Instance is not running', coded('instance-stopped'));
      if (this.runtime.isFrozen(id)) throw invalid('Instance is frozen', coded('instance-frozen'));
      const before: string = lack;
      lack = await Promise.race([probe().catch(messageOf), givenUp.then(() => before)]);
      const waitedMs = performance.now() - beganMs;
      if (lack === undefined || waitedMs >= limitMs) break;
      await Promise.race([clock.sleep(Math.min(Math.max(waitedMs / 16, PAUSE_MS.min), PAUSE_MS.max)), givenUp]);
    }
    return lack;
  }

  /** With DHCP on one of its networks, the IPv6 address that often comes earlier is not enough. */
  private addressProbe(instance: InstanceRecord): Probe {
    const nics = attachedNics(instance.expandedDevices).filter(([, nic]) => !isFalse(nic['connected']));
    const needsIpv4 = nics.some(([, nic]) => {
      const { config = {} } =
        this.store.readNow((view) => networkFacts(view, instance.project, nic['network'] ?? nic['parent'] ?? '')) ?? {};
      return config['ipv4.address']?.includes('/') === true && !isFalse(config['ipv4.dhcp']) && nic['ipv4.address'] !== 'none';
    });
    const spec = this.specs.known(instance);
    return async () => {
      if (nics.length === 0) return undefined;
      const { network } = await this.runtime.driver(instance.type).state(spec, this.runtime.requireHandle(instance.id));
      const addresses = Object.values(network ?? {}).flatMap((nic) => nic.addresses);
      if (addresses.some(({ scope, family }) => scope === 'global' && (family === 'inet' || !needsIpv4))) return undefined;
      return needsIpv4 ? 'it has no IPv4 address' : 'it has no address';
    };
  }

  /** The end of a sentence. Empty if the guest does not tell. */
  private async whatHangs(instance: InstanceRecord): Promise<string> {
    const ended = new AbortController();
    const [answer] = await Promise.allSettled([within(DIAGNOSIS_MS, this.runScript(instance, HANGING_SCRIPT, ended.signal))]);
    ended.abort();
    const lines = answer.status === 'fulfilled' ? (answer.value?.output.split('\n') ?? []) : [];
    const units = lines.filter((line) => /^[\w@:./\\-]{1,128}$/.test(line)).slice(0, NAMED_UNITS_MAX);
    return units.length === 0 ? '' : `, and waits for ${units.join(', ')}`;
  }

  private async runScript(instance: InstanceRecord, script: string, signal: AbortSignal): Promise<CommandOutcome> {
    const request = { command: ['/bin/sh', '-c', script], environment: { PATH }, user: 0, group: 0, cwd: '/', terminal: undefined };
    const handle = this.runtime.requireHandle(instance.id);
    const session = await this.runtime.driver(instance.type).exec(this.specs.known(instance), handle, request);
    session.stdin.end();
    return boundedOutcome(session, signal);
  }

  /** A guest without a shell (126, 127) cannot be asked, and counts as booted. */
  private async askGuest(instance: InstanceRecord, script: string, signal: AbortSignal): ReturnType<Probe> {
    const { status } = await this.runScript(instance, script, signal);
    if ([0, 126, 127].includes(status)) return undefined;
    return status === STILL_BOOTING ? BOOTING : `the check of its boot ended with status ${status}`;
  }
}
