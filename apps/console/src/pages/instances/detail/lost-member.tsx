import { Archive, ArrowLeftRight, Unplug } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { useMembers, useSession } from '../../../api/session.js';
import { isSilent } from '../../../text/members.js';
import { Button, ButtonLink } from '../../../ui/button.js';
import { openDialog } from '../../../ui/dialog.js';
import { Empty, Notice } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { completeCopies, FailOver } from '../../replication/failover.js';
import { hasReplication, useReplication } from '../../replication/replication.js';
import { instancePage } from '../power.js';
import type { TabProps } from './tab.js';

/** Whether the member of the instance does not answer. */
export const useIsLost = ({ location, status }: Instance): boolean =>
  useMembers().some((member) => member.server_name === location && isSilent(member)) && status === 'Error';

/** Offers the ways to get an instance back without its member. */
export function LostNotice({ instance, may }: TabProps): ReactNode {
  const canFailOver = hasReplication(useSession().server) && may('instance', 'can_edit');
  const actions = (
    <div className="row">
      {canFailOver && <FailOverButton instance={instance} />}
      {may('project', 'can_create_instances') && (
        <ButtonLink to={instancePage(instance, 'backups')} icon={Archive} isSmall>
          Restore a backup
        </ButtonLink>
      )}
    </div>
  );
  return (
    <Notice tone="warning">
      <div className="lost-notice">
        <span>
          <strong>Member {instance.location} does not answer.</strong> {instance.name} may still run there, and cannot be changed until the
          member returns.
        </span>
        {actions}
      </div>
    </Notice>
  );
}

function FailOverButton({ instance }: { readonly instance: Instance }): ReactNode {
  const { data: replication } = useReplication(instance);
  if (replication === undefined) return null;
  if (completeCopies(replication).length === 0) return <span className="muted">It has no replica to fail over to.</span>;
  return (
    <Button tone="primary" icon={ArrowLeftRight} isSmall onClick={() => openDialog(<FailOver replication={replication} />)}>
      Fail over to a replica
    </Button>
  );
}

export const NeedsMember = ({ instance }: TabProps): ReactNode => (
  <Card>
    <Empty icon={Unplug} title={`This needs member ${instance.location}`}>
      This page continues when the member answers again.
    </Empty>
  </Card>
);
