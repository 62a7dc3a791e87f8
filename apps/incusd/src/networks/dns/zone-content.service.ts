import { Inject, Injectable } from '@nestjs/common';
import { isFalseOrEmpty, isTrueOrEmpty, listItems } from '@incus/api/values/go-text.js';
import type { NetworkLease } from '@incus/api/networks/network.js';
import { findZone, listZoneEntries, listZones, type ZoneRecord } from '@incus/db/repositories/networks/network-zones.repository.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { reverseName } from '@incus/drivers/network/addresses/ip-address.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworkNics } from '../core/network-nics.js';
import { NetworkLeases } from '../leases/network-leases.service.js';
import { keyOfName } from './dns-names.js';
import { encodeValue, ownerName, type ZoneEntry } from './dns-records.js';
import { contactName } from './zone-contact.js';

const TTL_S = 300;

/** The keys with which a network names its forward and reverse zones. */
const ZONE_KEYS = ['dns.zone.forward', 'dns.zone.reverse.ipv4', 'dns.zone.reverse.ipv6'];

/** Builds the content of a zone: the addresses of networks and instances, and custom records. */
@Injectable()
export class ZoneContent {
  constructor(
    @StoreOf private readonly store: Store,
    @MemberNameOf private readonly member: MemberName,
    @Inject(NetworkLeases) private readonly leases: NetworkLeases,
    @Inject(NetworkNics) private readonly nics: NetworkNics,
  ) {}

  /** @param name Without a final dot, in any letter case. */
  find(name: string): ZoneRecord | undefined {
    return this.store.readNow(
      (view) => findZone(view, name) ?? listZones(view, undefined).find((zone) => keyOfName(zone.name) === keyOfName(name)),
    );
  }

  /** The SOA record, which begins and ends a zone transfer. */
  start({ name, config }: ZoneRecord, nowMs: number): ZoneEntry {
    // An earlier version accepted any text. Without its SOA record the whole zone would be unusable.
    const primary = [...listItems(config['dns.nameservers']), `hostmaster.${name}`].find((server) => encodeValue('NS', server)) ?? '@';
    const contact = contactName(config['dns.contact'] ?? '');
    // Without a contact, the fields are as Incus 6.0 has them.
    const server = config['dns.nameservers'] ? primary : '@';
    const value = `${contact === undefined ? `@ ${primary}` : `${server} ${contact}`} ${Math.floor(nowMs / 1000)} 120 60 86400 30`;
    return { name, ttlS: 3600, type: 'SOA', value };
  }

  /** All records of a zone except its SOA record. */
  async entries(zone: ZoneRecord): Promise<ZoneEntry[]> {
    const servers = listItems(zone.config['dns.nameservers']).map(
      (server): ZoneEntry => ({ name: zone.name, ttlS: TTL_S, type: 'NS', value: server }),
    );
    const networks = this.store
      .readNow((view) => listNetworks(view, this.member(), undefined))
      .filter(({ state, config }) => state === 'created' && ZONE_KEYS.some((key) => listItems(config[key]).includes(zone.name)));
    const found = await Promise.all(networks.map((network) => this.ofNetwork(zone, network)));
    const made = this.store
      .readNow((view) => listZoneEntries(view, zone.id))
      .flatMap((record) =>
        (record.entries ?? []).map(
          ({ type, ttl, value }): ZoneEntry => ({ name: ownerName(record.name, zone.name), ttlS: ttl || TTL_S, type, value }),
        ),
      );
    return [...servers, ...found.flat(), ...made];
  }

  private async ofNetwork(zone: ZoneRecord, network: NetworkRecord): Promise<ZoneEntry[]> {
    const hidesNat = !isTrueOrEmpty(zone.config['network.nat']);
    const isShown = ({ address }: NetworkLease): boolean =>
      !hidesNat || isFalseOrEmpty(network.config[address.includes(':') ? 'ipv6.nat' : 'ipv4.nat']);
    if (!/\.(in-addr|ip6)\.arpa$/i.test(zone.name)) {
      const leases = await this.leasesFor(zone, network);
      return leases.filter(isShown).map(({ hostname, address }) => ({
        name: `${hostname}.${zone.name}`,
        ttlS: TTL_S,
        type: address.includes(':') ? 'AAAA' : 'A',
        value: address,
      }));
    }
    // A PTR record names the instance in the forward zone. The zones of other projects publish their own instances.
    const forward = this.store
      .readNow((view) => listZones(view, undefined))
      .filter(({ name, project }) => project === zone.project && listItems(network.config['dns.zone.forward']).includes(name));
    const leases = forward.length === 0 ? [] : (await this.leasesFor(zone, network)).filter(isShown);
    return forward
      .flatMap(({ name }) =>
        leases.map(
          ({ hostname, address }): ZoneEntry => ({ name: reverseName(address), ttlS: TTL_S, type: 'PTR', value: `${hostname}.${name}.` }),
        ),
      )
      .filter((entry) => entry.name.endsWith(`.${zone.name.toLowerCase()}`));
  }

  /** The leases of the zone's project and of the projects that share its zones. */
  private async leasesFor({ project }: ZoneRecord, network: NetworkRecord): Promise<NetworkLease[]> {
    const present = new Set(this.nics.on(network.project, network.name).map((nic) => nic.project));
    const others = this.store.readNow((view) =>
      [...present].filter((name) => name !== project && effectiveProject(view, name, 'networks.zones') === project),
    );
    return (await Promise.all([project, ...others].map((name) => this.leases.of(network, name)))).flat();
  }
}
