import { Inject, Injectable } from '@nestjs/common';
import { lookup } from 'node:dns/promises';
import { networkInterfaces, release, type as osType } from 'node:os';
import { readFile } from 'node:fs/promises';
import { invalid, notImplemented } from '@incus/base/fault.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { Undo } from '@incus/base/undo.js';
import { architectureOfNode, supportedArchitectures } from '@incus/api/values/architecture.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalseOrEmpty, isTrue, quote } from '@incus/api/values/go-text.js';
import type { Server, ServerEnvironment, ServerUntrusted } from '@incus/api/server/server.js';
import {
  applyServerConfig,
  hostsToResolve,
  serverConfigError,
  ServerConfigValues,
  splitServerConfig,
  validateServerConfig,
} from '@incus/api/server/server-config.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { isSecretServerKey, type ServerConfigKeyName } from '@incus/api/server/server-config-keys.js';
import { serverConfigNow, writeServerConfig } from '@incus/db/repositories/server-config.repository.js';
import { checkLoggingTargets } from '@incus/api/server/logging-checks.js';
import type { Store } from '@incus/db/store/store.js';
import { compressionError } from '@incus/drivers/image/packing/image-pack.js';
import { type Caller, isTrusted } from '../access/caller.js';
import { Settings } from '../config/settings.js';
import { may } from '../access/authorizer.js';
import { SERVER } from '../access/entitlements.js';
import { oidcSettings } from '../access/oidc-settings.js';
import { visibleConfig } from '../access/secret-keys.js';
import { authorizationScriptletError } from '../access/scriptlet/authorization-scriptlet.js';
import { lifecycleEvent } from '../events/event-hub.js';
import { SyslogListener } from '../events/syslog-listener.js';
import { Log } from '../log.js';
import { type Peers, PeersOf } from '../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { placementScriptletError } from '../instances/placement/placement-scriptlet.js';
import { BgpSpeaker } from '../networks/bgp/bgp-speaker.js';
import { DnsServer } from '../networks/dns/dns-server.js';
import { DriverFacts } from '../drivers/driver-facts.port.js';
import { LocalStoreOf, StoreOf } from '../store.port.js';
import { DaemonStorageService } from '../storage/daemon-storage.service.js';
import { ServerCertificate } from '../member/certificate.js';
import { type ExtensionList, ExtensionListOf } from './extensions.js';
import { HttpsListener, type ListenAddresses } from './https-listener.js';
import { requireKnownToMembers } from '../member/newer-keys.js';
import { VERSION } from '../config/version.js';
import { changedValues } from '@incus/api/values/stored-values.js';

/** `/1.0`: who we are, what we can do, and the server's configuration. */
@Injectable()
export class ServerService {
  private operatingSystem: { readonly name: string; readonly version: string } = { name: '', version: '' };
  private merged: { readonly cluster: object; readonly local: object; readonly all: ConfigMap } | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @ServerCertificate private readonly certificate: ServerCertificate,
    @DriverFacts private readonly facts: DriverFacts,
    @ExtensionListOf private readonly extensions: ExtensionList,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(BgpSpeaker) private readonly bgp: BgpSpeaker,
    @Inject(DnsServer) private readonly dns: DnsServer,
    @Inject(SyslogListener) private readonly syslog: SyslogListener,
    @Inject(DaemonStorageService) private readonly daemonStorage: DaemonStorageService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    this.operatingSystem = await readOperatingSystem();
    // One that cannot be made must not keep the daemon from starting.
    await this.syslog
      .listen(this.values().bool('core.syslog_socket'))
      .catch((error: unknown) => this.log.error({ err: error }, 'could not open the syslog socket'));
  }

  async stop(): Promise<void> {
    await this.syslog.listen(false);
  }

  /** How long a shutdown waits for operations, in milliseconds. */
  get shutdownPatienceMs(): number {
    return this.values().int('core.shutdown_timeout') * 60_000;
  }

  /** The stored configuration: what belongs to this member and what belongs to the cluster, as one map. */
  config(): ConfigMap {
    const [cluster, local] = [serverConfigNow(this.store), this.local.config()];
    if (this.merged?.cluster !== cluster || this.merged.local !== local) {
      const entries = Object.entries({ ...cluster, ...local }).sort(([a], [b]) => (a < b ? -1 : 1));
      this.merged = { cluster, local, all: Object.fromEntries(entries) };
    }
    return this.merged.all;
  }

  /** What the configuration holds is not for those who may touch some projects only, and its secrets are for administrators. */
  configFor(caller: Caller): ConfigMap {
    const isShown = may(caller, 'can_edit', SERVER) || may(caller, 'can_view_sensitive', SERVER);
    return isShown ? visibleConfig(caller, SERVER, this.config(), isSecretServerKey) : {};
  }

  /** Effective values, defaults included. */
  values(): ServerConfigValues {
    return new ServerConfigValues(this.config());
  }

  untrusted(): ServerUntrusted {
    return {
      config: {},
      api_extensions: [...this.extensions()],
      api_status: 'stable',
      api_version: '1.0',
      auth: 'untrusted',
      public: false,
      auth_methods: oidcSettings(this.values()) === undefined ? ['tls'] : ['tls', 'oidc'],
    };
  }

  listenAddresses(): ListenAddresses {
    return listenAddresses(this.config());
  }

  async show(caller: Caller): Promise<Server | ServerUntrusted> {
    if (!isTrusted(caller)) return this.untrusted();
    return {
      ...this.untrusted(),
      config: this.configFor(caller),
      auth: 'trusted',
      auth_user_name: caller.requestor.username,
      auth_user_method: caller.requestor.protocol,
      environment: await this.environment(caller),
    };
  }

  /**
   * Changes the configuration. What has an effect on the host takes effect before it is stored, so that a value that
   * does not work is refused and nothing has changed.
   */
  async update(caller: Caller, changes: ConfigMap, mode: 'replace' | 'patch'): Promise<void> {
    if (mode === 'patch' && Object.keys(changes).length === 0) return;
    const before = this.config();
    const given = mode === 'patch' ? changes : { ...Object.fromEntries(Object.keys(before).map((key) => [key, ''])), ...changes };
    const relevant = changedValues(given, before);
    validateServerConfig(relevant, { compressionError, scriptletError: placementScriptletError, authorizationScriptletError });
    refuseUnsupported(relevant);
    await checkHosts(relevant);
    const after = applyServerConfig(before, changes, mode);
    checkLoggingTargets(before, after);
    if (this.thisMember.isClustered && (after['cluster.https_address'] ?? '') !== (before['cluster.https_address'] ?? ''))
      throw invalid('Changing cluster.https_address is currently not supported');
    await requireKnownToMembers(this.peers, before, after);
    await this.daemonStorage.validate(before, after);
    await Undo.run(async (undo) => {
      await this.https.listenOn(listenAddresses(after));
      undo.add('restore the previous listener', () => this.https.listenOn(listenAddresses(before)));
      await this.dns.listenOn(after['core.dns_address'] ?? '');
      undo.add('restore the previous DNS listener', () => this.dns.listenOn(before['core.dns_address'] ?? ''));
      await this.bgp.configure(after);
      undo.add('restore the previous BGP identity', () => this.bgp.configure(before));
      await this.syslog.listen(isTrue(after['core.syslog_socket']));
      undo.add('restore the previous syslog socket', () => this.syslog.listen(isTrue(before['core.syslog_socket'])));
      const delta = difference(before, after);
      // Also announced when nothing is different afterwards: the contract's event says that somebody set it.
      await this.daemonStorage.follow(before, after, () => this.save(caller, delta));
    });
  }

  private async save(caller: Caller, delta: ConfigMap): Promise<void> {
    const { local, global } = splitServerConfig(delta);
    await this.store.transaction(async (tx) => {
      await writeServerConfig(tx, global);
      tx.emit(lifecycleEvent(caller, { action: 'config-updated', path: [] }));
    });
    this.local.updateConfig(local);
  }

  private async environment(caller: Caller): Promise<ServerEnvironment> {
    const native = architectureOfNode(process.arch);
    const facts = await this.facts.read();
    return {
      addresses: this.addresses(),
      architectures: supportedArchitectures(native),
      certificate: this.certificate.certificate,
      certificate_fingerprint: this.certificate.fingerprint,
      driver: facts.instanceDrivers.map((driver) => driver.name).join(' | '),
      driver_version: facts.instanceDrivers.map((driver) => driver.version).join(' | '),
      firewall: 'nftables',
      kernel: osType(),
      kernel_architecture: native,
      kernel_features: texts(facts.kernelFeatures),
      kernel_version: release(),
      lxc_features: texts(facts.lxcFeatures),
      os_name: this.operatingSystem.name,
      os_version: this.operatingSystem.version,
      project: caller.project,
      server: 'incus',
      server_clustered: this.thisMember.isClustered,
      server_event_mode: this.peers.eventMode(),
      server_name: this.thisMember.isClustered ? this.thisMember.name : this.settings.hostName,
      server_pid: process.pid,
      server_version: VERSION,
      storage: facts.usedStorageDrivers.map((driver) => driver.name).join(' | '),
      storage_version: facts.usedStorageDrivers.map((driver) => driver.version).join(' | '),
      storage_supported_drivers: facts.storageDrivers.map((driver) => ({
        Name: driver.name,
        Version: driver.version,
        Remote: driver.remote,
      })),
    };
  }

  /** Where clients reach the API: a wildcard address stands for every address of the host. */
  addresses(): string[] {
    const address = this.https.address;
    if (address === undefined) return [];
    if (address.host !== '' && address.host !== '::' && address.host !== '0.0.0.0') return [joinHostPort(address.host, address.port)];
    return Object.values(networkInterfaces())
      .flatMap((entries) => entries ?? [])
      .filter((entry) => !entry.internal && !entry.address.startsWith('fe80:'))
      .filter((entry) => address.host !== '0.0.0.0' || entry.family === 'IPv4')
      .map((entry) => joinHostPort(entry.address, address.port));
  }
}

/** Keys that switch on what is not there, and what that is. The others of its kind may be set: they do nothing by themselves. */
export const ABSENT: Readonly<Partial<Record<ServerConfigKeyName, string>>> = {
  'acme.agree_tos': 'certificates by ACME',
  'acme.domain': 'certificates by ACME',
  'core.debug_address': 'profiling over HTTP',
  'core.storage_buckets_address': 'storage buckets',
  'instances.lxcfs.per_instance': 'an LXCFS for each instance',
};

/** Switched on it would do nothing, and somebody might rely on it. @throws Fault `not-implemented` */
function refuseUnsupported(changes: ConfigMap): void {
  for (const [key, feature] of Object.entries(ABSENT)) if (!isFalseOrEmpty(changes[key])) throw notImplemented(`${feature} (${key})`);
}

function listenAddresses(config: ConfigMap): ListenAddresses {
  const values = new ServerConfigValues(config);
  return {
    api: values.text('core.https_address'),
    cluster: values.text('cluster.https_address'),
    metrics: values.text('core.metrics_address'),
  };
}

const texts = (flags: Readonly<Record<string, boolean>>): Record<string, string> =>
  Object.fromEntries(Object.entries(flags).map(([name, present]) => [name, String(present)]));

/** Keys whose value changed; removed ones with an empty value. */
function difference(before: ConfigMap, after: ConfigMap): ConfigMap {
  const keys = new Set([...Object.keys(before), ...Object.keys(after)]);
  return Object.fromEntries([...keys].filter((key) => before[key] !== after[key]).map((key) => [key, after[key] ?? '']));
}

async function checkHosts(changes: ConfigMap): Promise<void> {
  for (const { key, value, host } of hostsToResolve(changes)) {
    try {
      await lookup(host);
    } catch {
      throw invalid(serverConfigError(key, value, `Couldn't resolve ${quote(host)}`));
    }
  }
}

async function readOperatingSystem(): Promise<{ name: string; version: string }> {
  const text = await readFile('/etc/os-release', 'utf8').catch(() => '');
  const value = (key: string): string => new RegExp(`^${key}="?([^"\n]*)"?$`, 'm').exec(text)?.[1] ?? '';
  return { name: value('NAME'), version: value('VERSION_ID') };
}
