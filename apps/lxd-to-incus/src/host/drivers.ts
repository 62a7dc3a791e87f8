import type { Store, View } from '@incus/db/store/store.js';
import type { Settings } from '@incus/incusd-app/core/config/settings.js';
import type { DriverFactsService } from '@incus/incusd-app/instances/drivers/driver-facts.service.js';
import { ConfigChecks } from '@incus/incusd-app/instances/admission/config-checks.js';
import type { Log } from '@incus/incusd-app/core/log.js';
import type { ServerCertificate } from '@incus/incusd-app/core/member/certificate.js';
import type { Peers } from '@incus/incusd-app/core/member/peers.js';
import type { ThisMember } from '@incus/incusd-app/core/member/this-member.js';
import type { NetworkDrivers } from '@incus/incusd-app/networks/network-drivers.port.js';
import { networkDriversProvider } from '@incus/incusd-app/networks/networks.module.js';
import type { StoredPorts } from '@incus/incusd-app/networks/mesh/stored-ports.js';
import type { OvnSettings } from '@incus/incusd-app/networks/ovn/ovn-settings.js';
import type { StorageDrivers } from '@incus/incusd-app/storage/pools/storage-drivers.js';
import { storageDriversProvider } from '@incus/incusd-app/storage/storage.module.js';

/** The daemon's drivers and checks, for use while no daemon runs. */
export interface Drivers {
  readonly storage: StorageDrivers;
  readonly networks: NetworkDrivers;
  /** The directory with the agents for VMs; empty for the distribution's. */
  readonly agentPath: string;
  /** Validates the instances of a database as the daemon does. */
  readonly checks: (view: View) => ConfigChecks;
}

export async function driversOf(settings: Settings, log: Log): Promise<Drivers> {
  // The drivers only validate here, and bring nothing up.
  const noCertificate = { fingerprint: '' } as ServerCertificate;
  return {
    storage: await storageDriversProvider.useFactory(settings, log),
    networks: networkDriversProvider.useFactory(
      settings,
      noCertificate,
      { id: 1 } as ThisMember,
      log,
      {} as OvnSettings,
      {} as StoredPorts,
    ),
    agentPath: settings.agentPath,
    checks: (view) => {
      const store = { readNow: <T>(work: (view: View) => T): T => work(view) } as unknown as Store;
      return new ConfigChecks(store, new Map(), settings, undefined as unknown as DriverFactsService, undefined as unknown as Peers);
    },
  };
}
