import type { INestApplication } from '@nestjs/common';
import { BACKUPS } from '../protection/backups/backups.participant.js';
import type { Participant } from '../core/changes/participant.js';
import { instanceDevices } from '../instances/devices/devices.participant.js';
import { InstanceDevices } from '../instances/devices/instance-devices.js';
import { EgressService } from '../instances/egress/egress.service.js';
import { egressRefusals } from '../instances/egress/refusals.participant.js';
import { ENDS } from '../instances/ends/ends.participant.js';
import { EXPORTS } from '../instances/exports/exports.participant.js';
import { InstanceLogs } from '../instances/logs/instance-logs.js';
import { instanceLogs } from '../instances/logs/logs.participant.js';
import { MESH_PORTS } from '../networks/mesh/mesh.participant.js';
import { ROUTE_BACKENDS } from '../ingress/proxy/route-backends.participant.js';
import { REPLICAS } from '../protection/replication/replicas.participant.js';
import { DependentRemoval } from '../storage/dependents/dependent-removal.js';
import { DependentRestores } from '../storage/dependents/dependent-restores.js';
import { dependentVolumes } from '../storage/dependents/dependents.participant.js';
import { forkCopies } from '../storage/dependents/fork-copies.participant.js';
import { ForkCopyRemoval } from '../storage/dependents/fork-copy-removal.js';
import { SNAPSHOTS } from '../storage/snapshots/snapshots.participant.js';
import { HISTORY } from '../monitoring/usage-history/history.participant.js';
import { GROUP_ROLES } from '../identity/groups/roles.participant.js';
import { STACKS } from '../projects/stacks/stacks.participant.js';
import { NAMING_KEYS } from '../instances/update/naming-keys.participant.js';
import { ROUTES } from '../ingress/routes/routes.participant.js';

/** Every feature that keeps something about instances or custom volumes. Their locks are taken in this order. */
export const changeParticipants = (nest: INestApplication): Participant[] => [
  SNAPSHOTS,
  EXPORTS,
  dependentVolumes(nest.get(DependentRemoval), nest.get(DependentRestores)),
  forkCopies(nest.get(ForkCopyRemoval)),
  instanceDevices(nest.get(InstanceDevices)),
  egressRefusals(nest.get(EgressService)),
  instanceLogs(nest.get(InstanceLogs)),
  ENDS,
  MESH_PORTS,
  ROUTES,
  ROUTE_BACKENDS,
  REPLICAS,
  BACKUPS,
  GROUP_ROLES,
  HISTORY,
  NAMING_KEYS,
  STACKS,
];
