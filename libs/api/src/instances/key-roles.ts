/** Whether a key of an instance is content or policy (decision 135). A test fails for a key that is neither. */
import { ruleFinder } from '../values/name-rules.js';

export const POLICY_REWIND_EXTENSION = 'x_policy_rewind';

/** A restore rewinds `content`. Every other role is a family of policy, whose keys stay or come back together. */
export const roleOfKey = ruleFinder({
  replication: 'replication.*',
  // Every service of a stack has it, with or without a schedule.
  backupScope: 'backups.volumes',
  backups: 'backups.*',
  egress: 'egress.*',
  deadline: 'lifetime.* volatile.lifetime.*',
  snapshots: 'snapshots.*',
  protection: 'security.protection.*',
  // They belong to the name of their route, so `own-routes.ts` of the daemon decides.
  visitors: 'ingress.routes.*.allow ingress.routes.*.password',
  content: `agent.nic_config boot.* cloud-init.* cluster.evacuate environment.* healthcheck.* image.* ingress.routes* initial.* limits.*
    linux.* migration.* nvidia.* oci.* placement.* raw.* security.agent.metrics security.bpffs.* security.csm security.guestapi*
    security.idmap.* security.iommu security.nesting security.privileged security.secureboot security.sev* security.syscalls.*
    security.tags smbios11.* systemd.credential* user.* volatile.*`,
});

export type KeyRole = NonNullable<ReturnType<typeof roleOfKey>>;

export const isPolicyKey = (key: string): boolean => (roleOfKey(key) ?? 'content') !== 'content';
