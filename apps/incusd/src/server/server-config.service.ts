import { Injectable } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { ServerConfigValues, splitServerConfig } from '@incus/api/server/server-config.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { isSecretServerKey } from '@incus/api/server/server-config-keys.js';
import { readServerConfig, serverConfigNow, writeServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import { SERVER } from '../core/access/entitlements.js';
import { seesServerConfig } from '../core/access/rights.js';
import { visibleConfig } from '../core/access/secret-keys.js';
import { lifecycleEvent } from '../core/events/event-hub.js';
import { LocalStoreOf, StoreOf } from '../core/store.port.js';

/** A feature of a higher directory that takes part in changes of the configuration. */
export interface ConfigFollower {
  /** @throws Fault, which refuses the change */
  check(before: ConfigMap, after: ConfigMap): Promise<void>;
  followSaved(caller: Caller, before: ConfigMap, after: ConfigMap): Promise<void>;
}

/** The server's configuration as it is stored. `ServerConfigUpdate` checks and applies changes. */
@Injectable()
export class ServerConfigService {
  readonly followers: ConfigFollower[] = [];
  private merged: { readonly cluster: object; readonly local: object; readonly all: ConfigMap } | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
  ) {}

  /** How long a shutdown waits for operations, in milliseconds. */
  get shutdownPatienceMs(): number {
    return this.values().int('core.shutdown_timeout') * 60_000;
  }

  /** The stored configuration: what belongs to this member and what belongs to the cluster, as one map. */
  config(): ConfigMap {
    const [cluster, local] = [serverConfigNow(this.store), this.local.config()];
    if (this.merged?.cluster !== cluster || this.merged.local !== local) this.merged = { cluster, local, all: inKeyOrder(cluster, local) };
    return this.merged.all;
  }

  /** As {@link config}, in a transaction. */
  configIn(view: View): ConfigMap {
    return inKeyOrder(readServerConfig(view), this.local.config());
  }

  /** What the configuration holds is not for those who may touch some projects only, and its secrets are for administrators. */
  configFor(caller: Caller): ConfigMap {
    return seesServerConfig(caller) ? visibleConfig(caller, SERVER, this.config(), isSecretServerKey) : {};
  }

  /** Effective values, defaults included. */
  values(): ServerConfigValues {
    return new ServerConfigValues(this.config());
  }

  /** Runs a check of {@link save} ahead, before a change takes effect on the host. */
  rehearse(check: (view: View) => void): void {
    this.store.readNow(check);
  }

  /** @param delta The keys that change; removed ones have an empty value. @param check Throws to refuse the change. */
  async save(caller: Caller, delta: ConfigMap, check?: (view: View) => void): Promise<void> {
    const { local, global } = splitServerConfig(delta);
    await this.store.transaction(async (tx) => {
      check?.(tx);
      await writeServerConfig(tx, global);
      tx.emit(lifecycleEvent(caller, { action: 'config-updated', path: [] }));
    });
    this.local.updateConfig(local);
  }
}

const inKeyOrder = (cluster: ConfigMap, local: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries({ ...cluster, ...local }).sort(([a], [b]) => (a < b ? -1 : 1)));
