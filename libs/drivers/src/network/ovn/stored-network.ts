import type { NetworkSpec, NicReservation } from '../driver.js';

/** The addresses to store for each NIC whose stored addresses are missing or no longer valid. */
export type AddressChoice = <Nic extends NicReservation>(
  config: NetworkSpec['config'],
  nics: readonly Nic[],
) => ReadonlyMap<Nic, readonly string[]>;

/** An OVN network in the cluster's database, which OVN follows. Calls without an `await` between them see one revision. */
export interface StoredNetwork {
  /** Resolves when this member has every change that was committed before the call. */
  catchUp(): Promise<void>;
  /** Undefined: the network was deleted. */
  spec(): NetworkSpec | undefined;
  /** NICs of older instances come first. */
  nics(): readonly NicReservation[];
  /** Chooses and stores addresses in one transaction, so that two members cannot assign the same one. */
  storeAddresses(choose: AddressChoice): Promise<void>;
}

/** For a driver without a database: the arguments of a call are all that is known. */
export function givenNetwork(spec: NetworkSpec, given: readonly NicReservation[]): StoredNetwork {
  let nics = given;
  return {
    catchUp: () => Promise.resolve(),
    spec: () => spec,
    nics: () => nics,
    storeAddresses: (choose) => {
      const chosen = choose(spec.config, nics);
      nics = nics.map((nic) => ({ ...nic, storedAddresses: chosen.get(nic) ?? nic.storedAddresses ?? [] }));
      return Promise.resolve();
    },
  };
}
