import { listItems } from '@incus/api/values/go-text.js';
import { listNetworkAcls, type NetworkAclRecord } from '@incus/db/repositories/networks/network-acls.repository.js';
import { listNicsWithAcls, listNetworks, type NetworkRecord, type NicUser } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProjectOf, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { DEFAULT_PROJECT, link } from '../../core/access/caller.js';

/** An index of the users of all ACLs. Build it once for any number of lookups. */
export class AclUsers {
  private readonly networks: readonly NetworkRecord[];
  /** Loaded on first use: updates only need to know whether an ACL is enforced. */
  private mentions: ReadonlyMap<string, readonly string[]> | undefined;
  /** By project and name of an ACL. NICs use the ACLs of the project whose networks they use. */
  private readonly nics: ReadonlyMap<string, readonly NicUser[]>;
  private readonly networksByAcl: ReadonlyMap<string, readonly NetworkRecord[]>;

  constructor(
    private readonly view: View,
    member: string,
  ) {
    this.networks = listNetworks(view, member, undefined).filter((network) => network.state === 'created');
    const owners = new Map(listProjects(view).map((project) => [project.name, effectiveProjectOf(project, 'networks')]));
    this.nics = byAcl(listNicsWithAcls(view), (nic) => [owners.get(nic.project) ?? DEFAULT_PROJECT, nic.acls]);
    this.networksByAcl = byAcl(this.networks, ({ project, config }) => [project, config['security.acls']]);
  }

  /** The URLs of the networks, profiles, ACLs and instances that use an ACL, in this order. An instance is listed once per NIC. */
  of({ project, name }: Pick<NetworkAclRecord, 'project' | 'name'>): string[] {
    const nics = this.nicsWith({ project, name });
    const nicUrls = (kind: NicUser['kind'], path: string): string[] =>
      nics.filter((nic) => nic.kind === kind).map((nic) => link(nic.project, path, nic.name));
    this.mentions ??= mentionsIn(this.view);
    const others = (this.mentions.get(`${project}/${name}`) ?? []).filter((other) => other !== name);
    return [
      ...this.networksWith(project, name).map((network) => link(project, 'networks', network.name)),
      ...nicUrls('profile', 'profiles'),
      ...others.map((other) => link(project, 'network-acls', other)),
      ...nicUrls('instance', 'instances'),
    ];
  }

  /** Whether any network or NIC has the ACL. */
  isEnforced(acl: Pick<NetworkAclRecord, 'project' | 'name'>): boolean {
    return this.networksWith(acl.project, acl.name).length > 0 || this.nicsWith(acl).length > 0;
  }

  /** Whether it applies to a network or NIC that supports only addresses as subjects of rules. */
  isLimitedToAddresses(acl: Pick<NetworkAclRecord, 'project' | 'name'>): boolean {
    const takesNames = (network: NetworkRecord | undefined): boolean => network !== undefined && capabilitiesOf(network).namedAclSubjects;
    const networkOf = (nic: NicUser) => this.networks.find(({ project, name }) => project === acl.project && name === nic.network);
    return !this.networksWith(acl.project, acl.name).every(takesNames) || !this.nicsWith(acl).map(networkOf).every(takesNames);
  }

  private nicsWith({ project, name }: Pick<NetworkAclRecord, 'project' | 'name'>): readonly NicUser[] {
    return this.nics.get(`${project}/${name}`) ?? [];
  }

  private networksWith(project: string, name: string): readonly NetworkRecord[] {
    return this.networksByAcl.get(`${project}/${name}`) ?? [];
  }
}

function byAcl<T>(users: readonly T[], aclsOf: (user: T) => readonly [project: string, list: string | undefined]): Map<string, T[]> {
  const index = new Map<string, T[]>();
  for (const user of users) {
    const [project, list] = aclsOf(user);
    for (const name of new Set(listItems(list))) {
      const known = index.get(`${project}/${name}`) ?? [];
      known.push(user);
      index.set(`${project}/${name}`, known);
    }
  }
  return index;
}

/** The sources of its ingress rules and the destinations of its egress rules. Only these can name an ACL. */
export const aclsNamedBy = ({ ingress, egress }: Pick<NetworkAclRecord, 'ingress' | 'egress'>): ReadonlySet<string> =>
  new Set([...ingress.flatMap((rule) => listItems(rule.source)), ...egress.flatMap((rule) => listItems(rule.destination))]);

/** Maps the project and name of an ACL to the ACLs whose rules name it. */
function mentionsIn(view: View): ReadonlyMap<string, readonly string[]> {
  const mentions = new Map<string, string[]>();
  for (const { project, name, ingress, egress } of listNetworkAcls(view, undefined)) {
    for (const other of aclsNamedBy({ ingress, egress })) {
      const key = `${project}/${other}`;
      const known = mentions.get(key);
      if (known === undefined) mentions.set(key, [name]);
      else known.push(name);
    }
  }
  return mentions;
}
