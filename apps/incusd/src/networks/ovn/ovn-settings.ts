import { Injectable } from '@nestjs/common';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { findMacSeed, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { OvsdbRemote } from '@incus/drivers/ovsdb/ovsdb-connection.js';
import { ovnCertificates } from '@incus/drivers/ovsdb/ovn-certificates.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';
import { macPatternOfNetwork } from '../core/mac-patterns.js';

/** Where this member finds OVN and Open vSwitch, as the server's configuration says now. */
@Injectable()
export class OvnSettings {
  /** Set by the reconciler of OVN networks. */
  onForeignChange: () => void = () => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
  ) {}

  /** OVN's northbound database. */
  northbound(): OvsdbRemote {
    return northboundOf(this.values);
  }

  /** The database of this host's Open vSwitch. */
  openVSwitch(): OvsdbRemote {
    return { addresses: this.values.text('network.ovs.connection') };
  }

  /** The Open vSwitch bridge that NICs are attached to. */
  integration(): { readonly openVSwitch: string; readonly bridge: string } {
    return { openVSwitch: this.openVSwitch().addresses, bridge: this.values.text('network.ovn.integration_bridge') };
  }

  /** The pattern for the MAC address of a network's router or bridge. */
  macPattern(network: number): string | undefined {
    return this.store.readNow((view) => macPatternOfNetwork(view, network));
  }

  /** Undefined unless ACME has replaced the certificate. */
  pinnedMacSeed(): string | undefined {
    return this.store.readNow(findMacSeed);
  }

  /** Distinguishes this cluster's networks from those of other clusters in the same northbound database. */
  get owner(): string {
    return this.store.cluster;
  }

  private get values(): ServerConfigValues {
    return new ServerConfigValues({ ...serverConfigNow(this.store), ...this.local.config() });
  }
}

export function northboundOf(values: ServerConfigValues): OvsdbRemote {
  const addresses = values.text('network.ovn.northbound_connection');
  const tls = ovnCertificates({
    ca: values.text('network.ovn.ca_cert'),
    cert: values.text('network.ovn.client_cert'),
    key: values.text('network.ovn.client_key'),
  });
  return { addresses, ...(tls.ca === '' ? {} : { tls }) };
}
