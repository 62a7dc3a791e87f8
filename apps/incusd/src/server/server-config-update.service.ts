import { Inject, Injectable } from '@nestjs/common';
import { invalid, notImplemented } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { refuseOmittedLocks } from '@incus/api/ingress/route-rules.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalseOrEmpty, quote } from '@incus/api/values/go-text.js';
import { applyServerConfig, hostsToResolve, serverConfigError, validateServerConfig } from '@incus/api/server/server-config.js';
import type { ServerConfigKeyName } from '@incus/api/server/server-config-keys.js';
import { checkLoggingTargets } from '@incus/api/server/logging-checks.js';
import { compressionError } from '@incus/drivers/image/packing/image-pack.js';
import { checkTpmAuthority } from '@incus/drivers/instance/qemu/devices/tpm-certificates.js';
import { changedValues } from '@incus/api/values/stored-values.js';
import { nameLookups } from '@incus/drivers/host/network/name-lookups.js';
import { requireServerRoutesAllowed } from '@incus/db/repositories/admission/route-claims.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import { authorizationScriptletError } from '../core/access/scriptlet/authorization-scriptlet.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { placementScriptletError } from '../instances/placement/placement-scriptlet.js';
import { DaemonStorageService } from '../storage/daemon-storage/daemon-storage.service.js';
import { ServerConfigService } from './server-config.service.js';
import { ConfiguredListeners } from './configured-listeners.js';
import { ListenerChecks } from '../networks/listeners/listener-checks.js';
import { requireFreeIngressPorts } from './ingress-claims.js';
import { checkServerRoutes } from './server-routes.js';
import { requireFloatingApi, requireOwnFloatingPort } from './https-listener.js';

/** `PUT` and `PATCH` of `/1.0`. */
@Injectable()
export class ServerConfigUpdate {
  constructor(
    @Inject(ServerConfigService) private readonly stored: ServerConfigService,
    @Inject(ConfiguredListeners) private readonly listeners: ConfiguredListeners,
    @Inject(DaemonStorageService) private readonly daemonStorage: DaemonStorageService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(ListenerChecks) private readonly addresses: ListenerChecks,
  ) {}

  /**
   * Changes the configuration. What has an effect on the host takes effect before it is stored, so that a value that
   * does not work is refused and nothing has changed.
   * @param check May refuse (ETag). It runs first, and again in the transaction.
   */
  async update(caller: Caller, changes: ConfigMap, mode: 'replace' | 'patch', check: (current: ConfigMap) => void): Promise<void> {
    check(this.stored.config());
    if (mode === 'patch' && Object.keys(changes).length === 0) return;
    const before = this.stored.config();
    if (mode === 'replace') refuseOmittedLocks(changes, before);
    const given = mode === 'patch' ? changes : { ...Object.fromEntries(Object.keys(before).map((key) => [key, ''])), ...changes };
    const relevant = changedValues(given, before);
    validateServerConfig(relevant, { compressionError, scriptletError: placementScriptletError, authorizationScriptletError });
    refuseUnsupported(relevant);
    await checkHosts(relevant);
    const after = applyServerConfig(before, changes, mode);
    checkLoggingTargets(before, after);
    checkTpmAuthority(after);
    if (this.thisMember.isClustered && (after['cluster.https_address'] ?? '') !== (before['cluster.https_address'] ?? ''))
      throw invalid('Changing cluster.https_address is currently not supported');
    this.peers.gate.requireSettings(before, after);
    requireFloatingApi(before, after);
    requireOwnFloatingPort(after);
    await this.addresses.requireFreeForServices(before, after);
    const hostAddresses = this.addresses.hostAddresses();
    checkServerRoutes(before, after, hostAddresses);
    const requireClaims = (view: View): void => {
      check(this.stored.configIn(view));
      requireFreeIngressPorts(view, before, after, hostAddresses);
      requireServerRoutesAllowed(view, before, after);
    };
    this.stored.rehearse(requireClaims);
    await this.daemonStorage.validate(before, after);
    for (const follower of this.stored.followers) await follower.check(before, after);
    await Undo.run(async (undo) => {
      await this.listeners.follow(undo, before, after);
      const delta = difference(before, after);
      // As in Incus, the lifecycle event is sent even if no value has changed.
      await this.daemonStorage.follow(before, after, () => this.stored.save(caller, delta, requireClaims));
    });
    await this.listeners.followSaved(caller, before, after);
    for (const follower of this.stored.followers) await follower.followSaved(caller, before, after);
  }
}

/** Keys that enable a missing feature, with its name. Its other keys are accepted, because they have no effect by themselves. */
export const ABSENT: Readonly<Partial<Record<ServerConfigKeyName, string>>> = {
  'core.debug_address': 'profiling over HTTP',
};

/** Refuses to enable a missing feature, because the operator would rely on a key that has no effect. @throws Fault `not-implemented` */
function refuseUnsupported(changes: ConfigMap): void {
  for (const [key, feature] of Object.entries(ABSENT)) if (!isFalseOrEmpty(changes[key])) throw notImplemented(`${feature} (${key})`);
}

/** Keys whose value changed; removed ones with an empty value. */
function difference(before: ConfigMap, after: ConfigMap): ConfigMap {
  const keys = new Set([...Object.keys(before), ...Object.keys(after)]);
  return Object.fromEntries([...keys].filter((key) => before[key] !== after[key]).map((key) => [key, after[key] ?? '']));
}

async function checkHosts(changes: ConfigMap): Promise<void> {
  for (const { key, value, host } of hostsToResolve(changes)) {
    try {
      await nameLookups.addressesOf(host);
    } catch {
      throw invalid(serverConfigError(key, value, `Couldn't resolve ${quote(host)}`));
    }
  }
}
