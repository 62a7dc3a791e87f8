import type { Provider } from '@nestjs/common';
import type { ApplyKind } from '@incus/api/server/apply.js';
import { port } from '../../../core/port.js';
import type { Kind } from '../core/kind.js';
import { AclKind } from './acl-kind.js';
import { AddressSetKind } from './address-set-kind.js';
import { InstanceKind } from './instance-kind.js';
import { NetworkKind } from './network-kind.js';
import { PoolKind } from './pool-kind.js';
import { ProfileKind } from './profile-kind.js';
import { ProjectKind } from './project-kind.js';
import { VolumeKind } from './volume-kind.js';
import { ZoneKind } from './zone-kind.js';

export type Kinds = Readonly<Record<ApplyKind, Kind>>;
export const KindsOf = port('ApplyKinds');

const CLASSES = {
  pool: PoolKind,
  project: ProjectKind,
  'address-set': AddressSetKind,
  acl: AclKind,
  zone: ZoneKind,
  network: NetworkKind,
  volume: VolumeKind,
  profile: ProfileKind,
  instance: InstanceKind,
} satisfies Record<ApplyKind, new (...parts: never[]) => Kind>;

export const kindProviders: Provider[] = [
  ...Object.values(CLASSES),
  {
    provide: KindsOf.token,
    inject: Object.values(CLASSES),
    useFactory: (...kinds: Kind[]) => Object.fromEntries(Object.keys(CLASSES).map((name, at) => [name, kinds[at]])),
  },
];
