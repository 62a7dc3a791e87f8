import { setImmediate } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import {
  type AddressSetRecord,
  findAddressSet,
  listAddressSetNames,
} from '@incus/db/repositories/networks/network-address-sets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { addressSetsIn } from '@incus/drivers/network/firewall/address-set-names.js';
import { applyAddressSet, hasAddressSet, removeAddressSets, type SetTable } from '@incus/drivers/network/firewall/address-sets.js';
import type { AclRules } from '@incus/drivers/network/driver.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { type AppliedObject, type ApplyFailure, ApplyFailures } from '../../core/member/apply-failures.js';
import { StoreOf } from '../../core/store.port.js';

type SetName = Pick<AddressSetRecord, 'project' | 'id' | 'name'>;

const TABLES: readonly SetTable[] = ['inet', 'bridge'];

const objectOf = ({ project, name }: SetName): AppliedObject => ({ type: 'network_address_set', project, name });

/**
 * The name of a set in this host's firewall. Sets of other projects are named by ID, so that they cannot collide with the default
 * project's.
 */
export const setKey = ({ project, id, name }: SetName): string => (project === DEFAULT_PROJECT ? name : `p.${id}`);

/** Keeps the address sets in this host's firewall up to date. Only sets that a rule names are written. */
@Injectable()
export class AddressSetsHere {
  /** Contents by name, as they were last written. */
  private readonly written: Readonly<Record<SetTable, Map<string, string>>> = { inet: new Map(), bridge: new Map() };
  private last: Promise<void> = Promise.resolve();
  private readonly failures = new ApplyFailures();

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  /** Writes the sets that these ACLs name. Call it before their rules are written. */
  require(table: SetTable, lists: readonly AclRules[]): Promise<void> {
    const names = new Set(addressSetsIn(lists));
    if (names.size === 0) return Promise.resolve();
    return this.serially(async () => {
      for (const set of this.store.readNow(listAddressSetNames).filter((one) => names.has(setKey(one)))) {
        const name = setKey(set);
        if (this.written[table].has(name) && !this.settings.fake && !(await hasAddressSet(table, name))) this.written[table].delete(name);
        await this.write(table, set);
      }
    });
  }

  /** Writes what has changed, and removes sets that are gone. Rules stay as they are. @returns The sets that could not be written. */
  async reconcile(): Promise<ApplyFailure[]> {
    await this.serially(async () => {
      if (this.written.inet.size + this.written.bridge.size === 0) return;
      const sets = this.store.readNow(listAddressSetNames);
      for (const set of sets) await this.follow(set);
      this.failures.keepOnly(sets.map(objectOf));
      for (const table of TABLES) await this.removeDeleted(table, new Set(sets.map(setKey)));
    });
    return this.failures.all;
  }

  get failed(): ApplyFailure[] {
    return this.failures.all;
  }

  private async follow(set: SetName): Promise<void> {
    try {
      for (const table of TABLES) if (this.written[table].has(setKey(set))) await this.write(table, set);
      this.failures.clear(objectOf(set));
    } catch (error) {
      this.failures.note(objectOf(set), error, { wanted: this.addressesOf(set)?.join() ?? '', revision: this.store.revision });
      this.log.error({ err: error, set: set.name, project: set.project }, 'could not write an address set to the firewall');
    }
  }

  private async write(table: SetTable, set: SetName): Promise<void> {
    const addresses = this.addressesOf(set);
    if (addresses === undefined) return;
    const [name, text] = [setKey(set), addresses.join()];
    if (this.written[table].get(name) !== text && !this.settings.fake) await applyAddressSet(table, { name, addresses });
    this.written[table].set(name, text);
    // Other requests are served between two sets, which may be large.
    await setImmediate();
  }

  /** No rule names a deleted set, so a leftover filters nothing. The next pass tries again. */
  private async removeDeleted(table: SetTable, existing: ReadonlySet<string>): Promise<void> {
    const deleted = [...this.written[table].keys()].filter((name) => !existing.has(name));
    try {
      if (deleted.length > 0 && !this.settings.fake) await removeAddressSets(table, deleted);
      for (const name of deleted) this.written[table].delete(name);
    } catch (error) {
      this.log.error({ err: error, sets: deleted }, 'could not remove deleted address sets from the firewall');
    }
  }

  private addressesOf({ project, name }: SetName): readonly string[] | undefined {
    return this.store.readNow((view) => findAddressSet(view, project, name))?.addresses;
  }

  private serially(work: () => Promise<void>): Promise<void> {
    const queued = this.last.then(work);
    this.last = queued.catch(() => undefined);
    return queued;
  }
}
