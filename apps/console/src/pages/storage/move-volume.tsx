import { type ReactNode, useState } from 'react';
import { useNavigate } from '../../api/location.js';
import { notify } from '../../api/notifications.js';
import { request } from '../../api/requests.js';
import { usePoolNames } from '../../api/volumes.js';
import { flag, incus } from '../../text/commands.js';
import { Select } from '../../ui/fields.js';
import { PlanDialog } from '../../ui/plan-dialog.js';
import { useMemberOptions } from '../instances/destination.js';
import { placeFlags, type VolumeName, volumePage, volumePlan, volumeUrl } from './storage.js';

/** Moves a custom volume with its snapshots to a different pool, a different member, or both. */
export function MoveVolume({ at }: { readonly at: VolumeName }): ReactNode {
  const navigate = useNavigate();
  const [pools = [], members] = [usePoolNames(), useMemberOptions()];
  const [pool, setPool] = useState(at.pool);
  const [member, setMember] = useState(at.target ?? '');
  const { name } = at;
  const newMember = member === '' || member === at.target ? undefined : member;
  // In a move between members, `target` is the destination, and the body names the source.
  const asked = { ...at, target: newMember ?? at.target };
  const body = { name, pool, ...(newMember && { migration: true, source: { location: at.target ?? 'none' } }) };
  const isChosen = pool !== at.pool || newMember !== undefined;
  return (
    <PlanDialog
      title={`Move ${name}`}
      submitLabel="Move"
      plans={isChosen ? [volumePlan(asked, { action: 'move', move: body })] : []}
      command={incus(
        'storage',
        'volume',
        'move',
        `${at.pool}/${name}`,
        `${pool}/${name}`,
        flag('destination-target', newMember),
        placeFlags(at),
      )}
      onSubmit={async (onProgress) => {
        await request('POST', volumeUrl(asked), body, { onProgress });
        notify(`Moved ${name}`);
        navigate(volumePage({ ...asked, pool }));
      }}
    >
      <Select
        label="Storage pool"
        field="pool"
        value={pool}
        onChange={setPool}
        options={pools.map((value) => ({ value, label: value === at.pool ? `${value} (as now)` : value }))}
      />
      {members.length > 0 && (
        <Select
          label="Member"
          field="target"
          value={member}
          onChange={setMember}
          options={[
            at.target === undefined ? { value: '', label: 'Automatic' } : { value: at.target, label: `${at.target} (as now)` },
            ...members.filter(({ value }) => value !== at.target),
          ]}
        />
      )}
    </PlanDialog>
  );
}
