import { Inject, Injectable } from '@nestjs/common';
import type { HostCheck } from '@incus/api/host/doctor.js';
import { quote } from '@incus/api/values/go-text.js';
import { messageOf, notFound } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { hasEgressLists } from '@incus/db/repositories/networks/egress.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Probes, runProbes } from '@incus/drivers/host/checks/host-check.js';
import { checkVmHost } from '@incus/drivers/instance/qemu/qemu-checks.js';
import { Settings } from '../../core/config/settings.js';
import { machineNeeds } from '../../instances/core/vm-requirements.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { FirewallsReconciler } from '../../networks/reconcile/firewalls.reconciler.js';
import { StorageFacts } from '../../storage/pools/storage-facts.port.js';
import { StoreOf } from '../../core/store.port.js';
import { backupProbes } from './backup-probes.js';
import { containerProbes } from './container-probes.js';
import { CRIU_CHECK, CriuProbe } from './criu-probe.js';
import { leaseProbes } from './lease-probes.js';
import { networkProbes } from './network-probes.js';
import { containerSettingProbes, networkSettingProbes, vmSettingProbes } from './setting-probes.js';
import { poolProbes, storageProbes } from './storage-probes.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';

const AREAS = ['containers', 'vms', 'networks', 'storage'] as const;
const NOT_NEEDED = { name: 'witness', status: 'ok', detail: 'Not needed: this member is a witness', advice: '' } as const;
/** A run starts dozens of programs, and their results change only with the host's packages. */
const KEPT_MS = 3_600_000;
/** The daemon watches other firewalls by itself, and stores a warning. */
const WATCHED = 'forwarding';

/** Health must answer also if doctor cannot. */
const failedRun = (error: unknown): HostCheck => ({
  area: 'containers',
  name: 'doctor',
  status: 'error',
  detail: messageOf(error),
  advice: '',
});

/** Looks at this member's host again for every request, so that a package shows as soon as it is installed. */
@Injectable()
export class DoctorService {
  private last: { readonly problems: readonly HostCheck[]; readonly atMs: number } | undefined;
  private running: Promise<unknown> | undefined;

  constructor(
    @Settings private readonly settings: Settings,
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
    @StorageFacts private readonly storage: StorageFacts,
    @Inject(CriuProbe) private readonly criu: CriuProbe,
  ) {}

  /** @param withTrial Also tries CRIU, which starts a container. */
  checks({ withTrial = false } = {}): Promise<HostCheck[]> {
    return this.run(networkProbes(this.firewalls), withTrial);
  }

  /**
   * For health: the checks of the last run that were not `ok`. It begins a new run if that one is old.
   * @returns Undefined until the first run has ended.
   */
  async recentProblems(patienceMs: number): Promise<readonly HostCheck[] | undefined> {
    if (this.running === undefined && performance.now() - (this.last?.atMs ?? Number.NEGATIVE_INFINITY) > KEPT_MS) {
      const probes = Object.entries(networkProbes(this.firewalls)).filter(([name]) => name !== WATCHED);
      this.running = this.run(Object.fromEntries(probes))
        .catch((error: unknown) => (this.last = { problems: [failedRun(error)], atMs: performance.now() }))
        .finally(() => (this.running = undefined));
      await within(patienceMs, this.running);
    }
    return this.last?.problems;
  }

  private async run(ofNetworks: Probes, withTrial = false): Promise<HostCheck[]> {
    const checks = this.thisMember.isWitness ? AREAS.map((area) => ({ area, ...NOT_NEEDED })) : await this.probe(ofNetworks, withTrial);
    this.last = { problems: checks.filter(({ name, status }) => status !== 'ok' && name !== WATCHED), atMs: performance.now() };
    return checks;
  }

  private async probe(ofNetworks: Probes, withTrial: boolean): Promise<HostCheck[]> {
    const namesOf = (drivers: readonly { readonly name: string }[]): string[] => drivers.map(({ name }) => name);
    const server = serverConfigNow(this.store);
    const own = this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
    const areas = await Promise.all([
      runProbes('containers', { ...containerProbes(this.settings.paths), ...containerSettingProbes(server, own) }),
      runProbes('containers', this.criu.probes(own, withTrial)),
      this.machineChecks(own.filter(({ type }) => type === 'virtual-machine')),
      runProbes('vms', vmSettingProbes(server)),
      runProbes('networks', { ...ofNetworks, ...networkSettingProbes(server, this.store.readNow(hasEgressLists)) }),
      runProbes('storage', storageProbes({ available: namesOf(this.storage.available()), used: namesOf(this.storage.used()) })),
      runProbes('storage', poolProbes(this.store.readNow((view) => listStoragePools(view, this.thisMember.id)))),
      runProbes('storage', this.store.readNow(listBackupRepositories).length === 0 ? {} : backupProbes(this.settings.paths.sidecar)),
      runProbes('storage', leaseProbes(this.settings.paths)),
    ]);
    return areas.flat();
  }

  /** A check of the networks runs alone, which takes a fraction of the time. @throws Fault `not-found` */
  async check(name: string): Promise<HostCheck[]> {
    const probes = Object.entries(networkProbes(this.firewalls)).filter(([own]) => own === name);
    const found =
      probes.length > 0 ? await runProbes('networks', Object.fromEntries(probes)) : await this.checks({ withTrial: name === CRIU_CHECK });
    if (!found.some((one) => one.name === name)) throw notFound(`This server has no check ${quote(name)}`);
    return found.filter((one) => one.name === name);
  }

  /** Everything for VMs is optional until a VM of this member cannot start without it. */
  private async machineChecks(machines: readonly InstanceRecord[]): Promise<HostCheck[]> {
    const { checks } = await checkVmHost(this.settings.agentPath);
    const required = new Set(machines.flatMap((machine) => machineNeeds(machine).required));
    return checks.map((check) => (check.status === 'warning' && required.has(check.name) ? { ...check, status: 'error' } : check));
  }
}
