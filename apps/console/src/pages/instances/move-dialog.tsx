import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { dependentDisks, isRootDisk } from '@incus/api/devices/devices.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { client } from '../../api/client.js';
import { type InstanceName, instanceKey } from '../../api/instance-summaries.js';
import { notify } from '../../api/notifications.js';
import { type Progress, request } from '../../api/requests.js';
import { incus, projectFlag } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { Checkbox } from '../../ui/fields.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { PlanDialog } from '../../ui/plan-dialog.js';
import { forEachInstance } from './bulk.js';
import { type Destination, DestinationFields, flagsOf, SAME_PLACE } from './destination.js';
import { instanceUrl, planOf } from './power.js';

export const placeOf = ({ location, project, expanded_devices: devices = {} }: Instance): Destination => ({
  member: location,
  pool: Object.values(devices).find(isRootDisk)?.['pool'] ?? '',
  project,
});

/** @param withMemory Concerns only containers. @returns Nothing for an instance that is there already. */
function moveOf(instance: Instance, wanted: Destination, withMemory: boolean) {
  const from = placeOf(instance);
  const changed = (field: keyof Destination): string => (wanted[field] === from[field] ? '' : wanted[field]);
  const to = { member: changed('member'), pool: changed('pool'), project: changed('project') };
  if (Object.values(to).every((value) => value === '')) return [];
  const { name, project } = instance;
  const runs = instance.status !== 'Stopped';
  const isStateful = runs && isTrue(instance.expanded_config?.['migration.stateful']) && to.project === '';
  const canResume = isStateful && instance.type === 'container' && to.pool === '';
  const live = instance.type === 'container' ? canResume && withMemory : isStateful;
  // The server stops and starts an instance itself only for a move to another member.
  const restarts = runs && !live && to.member !== '' && to.project === '' && !instance.ephemeral;
  // Only such a move takes the volumes along.
  const refresh = restarts && dependentDisks(instance.devices).length > 0;
  const body = { name, migration: true, live, refresh, pool: to.pool, project: to.project };
  const command = incus('move', name, flagsOf(to), restarts && '--stateless', refresh && '--refresh', projectFlag(project));
  return [
    { name, project, created_at: instance.created_at, body, query: { target: to.member || undefined }, restarts, canResume, command },
  ];
}

interface MoveProps {
  readonly instances: readonly InstanceName[];
  readonly onMoved?: (to: Destination) => void;
}

export function MoveInstances({ instances: names, onMoved }: MoveProps): ReactNode {
  const [to, setTo] = useState(SAME_PLACE);
  const [withMemory, setWithMemory] = useState(true);
  const query = useQuery({
    queryKey: ['moved', names.map(instanceKey)],
    async queryFn({ signal }) {
      const read: Instance[] = [];
      for (const name of names) read.push((await client.get<Instance>(instanceUrl(name), { signal })).value);
      return read;
    },
    gcTime: 0,
    staleTime: Infinity,
  });
  const places = (query.data ?? []).map(placeOf);
  const common = (field: keyof Destination): string =>
    (new Set(places.map((place) => place[field])).size === 1 && places[0]?.[field]) || '';
  const moves = (query.data ?? []).flatMap((instance) => moveOf(instance, to, withMemory));
  const what = names.length === 1 ? (names[0]?.name ?? '') : countOf(names.length, 'instance');
  const move = async (onProgress: Progress): Promise<void> => {
    const ofOne = moves.length === 1 ? onProgress : undefined;
    await forEachInstance(
      moves,
      (one) => request('POST', instanceUrl(one, '', one.query), one.body, { onProgress: ofOne }),
      onProgress,
      Infinity,
    );
    notify(`Moved ${names.length === 1 ? what : countOf(moves.length, 'instance')}`);
    onMoved?.(to);
  };
  const live = moves.filter(({ body, canResume }) => body.live && !canResume).map(({ name }) => name);
  return (
    <PlanDialog
      title={`Move ${what}`}
      submitLabel={moves.some(({ restarts }) => restarts) ? 'Stop, move and start' : 'Move'}
      plans={moves.map((one) => planOf(one, { action: 'move', move: one.body }, one.query))}
      command={moves.map(({ command }) => command)}
      onSubmit={move}
    >
      <Loaded query={query}>
        {() => (
          <DestinationFields
            from={{ member: common('member'), pool: common('pool'), project: common('project') }}
            value={to}
            onChange={setTo}
          />
        )}
      </Loaded>
      {moves.some(({ canResume }) => canResume) && (
        <Checkbox
          label="Keep the memory of containers"
          hint="They pause, and resume on the new member. Otherwise they restart."
          value={withMemory}
          onChange={setWithMemory}
        />
      )}
      {live.length > 0 && <Notice>These keep running during the move (live migration): {live.join(', ')}.</Notice>}
    </PlanDialog>
  );
}
