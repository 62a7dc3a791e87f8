import type { ReactNode } from 'react';
import { type InstanceEnd, type InstanceEnds, restartsText } from '@incus/api/instances/instance-end.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { appendQuery, path } from '@incus/client/calls.js';
import type { UseQueryResult } from '@tanstack/react-query';
import { useApi } from '../../../api/queries.js';
import { capitalised } from '../../../text/format.js';
import { Problem } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { Table } from '../../../ui/table.js';
import { Status, Time } from '../../../ui/values.js';

/** The record of a fence or a lost host comes without an event. */
const READ_MS = 15_000;

export function useEnds({ name, project }: Instance): UseQueryResult<InstanceEnds> {
  return useApi<InstanceEnds>(appendQuery(path`/1.0/x-instance-ends/${name}`, { project }), { everyMs: READ_MS });
}

/** Undefined unless the instance is stopped after a failure. */
export function useFailure(instance: Instance): InstanceEnd | undefined {
  const last = useEnds(instance).data?.ends[0];
  return instance.status === 'Stopped' && last?.failed === true ? last : undefined;
}

/** Nothing for an instance that has never stopped. */
export function StopsCard({ instance }: { readonly instance: Instance }): ReactNode {
  const { data, error } = useEnds(instance);
  if (data === undefined || data.ends.length === 0) return <Problem error={error} />;
  return (
    <>
      <Card title="Recent stops" isFlush>
        <Table
          label="Recent stops"
          rows={data.ends}
          empty={null}
          rowKey={({ at, reason }) => `${at} ${reason}`}
          columns={[
            { title: 'When', width: '120px', cell: ({ at }) => <Time value={at} /> },
            {
              title: 'Reason',
              width: '150px',
              cell: ({ summary, failed }) => <Status status={summary} tone={failed ? 'bad' : 'neutral'} />,
            },
            {
              title: 'Details',
              cell: (end) => (
                <>
                  {end.message}
                  {end.restarts > 0 && <div className="detail-line">{capitalised(restartsText(end))}</div>}
                </>
              ),
            },
          ]}
        />
      </Card>
      {data.output !== undefined && (
        <Card title="Output before the last failure">
          <pre className="check-output">{data.output}</pre>
        </Card>
      )}
    </>
  );
}
