import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { ApplyName, ApplyObject } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findNetwork, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { ENCRYPTED_KEY } from '@incus/drivers/network/mesh/wireguard-plan.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { sharedNetworkKeys } from '../../../networks/core/network-config.js';
import { NetworkCreateService } from '../../../networks/lifecycle/network-create.service.js';
import { NetworkRemoveService } from '../../../networks/lifecycle/network-remove.service.js';
import { NetworkUpdateService } from '../../../networks/lifecycle/network-update.service.js';
import { editOf, wantedConfig } from '../../../projects/stacks/differences.js';
import { deleted, edited, type Found, type Kind, type Outcome, posted, requireSame, requireSameOnMembers } from '../core/kind.js';
import type { Scene } from '../core/scene.js';

const FILLED = /^(ipv[46]\.(address|nat)|network)$/;

const isFilled = ({ type }: NetworkRecord, key: string): boolean =>
  FILLED.test(key) || key === ENCRYPTED_KEY || (key === 'bridge.mtu' && type === 'ovn');

/** `auto` is met by the subnet that it once chose. */
const withChosenSubnets = (wanted: ConfigMap, stored: ConfigMap): ConfigMap =>
  Object.fromEntries(
    Object.entries(wanted).filter(([key, value]) => !(value === 'auto' && FILLED.test(key) && stored[key]?.includes('/'))),
  );

@Injectable()
export class NetworkKind implements Kind {
  readonly hasSecrets = true;

  constructor(
    @Inject(NetworkCreateService) private readonly creation: NetworkCreateService,
    @Inject(NetworkUpdateService) private readonly updates: NetworkUpdateService,
    @Inject(NetworkRemoveService) private readonly removal: NetworkRemoveService,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  find(scene: Scene, object: ApplyName): Found | undefined {
    const on = (member: string): NetworkRecord | undefined =>
      scene.read((view) => findNetwork(view, getNode(view, member).name, effectiveProject(view, object.project, 'networks'), object.name));
    const stored = on(this.thisMember.name);
    if (stored === undefined) return undefined;
    const [caller, { name, description }] = [scene.callerOf(object), stored];
    const config = this.thisMember.isClustered ? sharedNetworkKeys(stored) : stored.config;
    const contentFor = (wanted: ApplyObject) => ({
      config: wantedConfig(config, withChosenSubnets(wanted.config, config), (key) => isFilled(stored, key)),
    });
    return {
      config,
      contentFor,
      update: (wanted) => {
        if (stored.state !== 'created') throw invalid(`It is ${stored.state}. Finish it with "incus network create", or delete it`);
        requireSame('type', stored.type, wanted.type);
        requireSameOnMembers(wanted.member_config, (member) => on(member)?.config ?? {});
        const after = {
          description: wanted.description ?? description,
          ...contentFor(wanted),
        };
        return edited(scene, object, editOf({ description, config }, after), async () =>
          this.updates.rehearse(await scene.rehearsal(), caller, name, after),
        );
      },
      remove: async () => {
        await this.removal.rehearse(await scene.rehearsal(), caller, name);
        return deleted(object);
      },
    };
  }

  async create(scene: Scene, wanted: ApplyObject): Promise<Outcome> {
    const { name, type, config, member_config } = wanted;
    const post = { name, type, description: wanted.description ?? '', config, x_member_config: member_config };
    await this.creation.rehearse(await scene.rehearsal(), scene.callerOf(wanted), post);
    return posted(wanted, post);
  }
}
