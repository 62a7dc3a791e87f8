import type { ReactNode } from 'react';
import { type InstanceEnd, withRestarts } from '@incus/api/instances/instance-end.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { spaced } from '../../text/quantities.js';
import { Notice } from '../../ui/notice.js';
import { RemedyActions } from '../../ui/remedy-actions.js';
import { Time } from '../../ui/values.js';

interface EndNoticeProps {
  readonly instance: { readonly name: string; readonly project: string };
  readonly end: InstanceEnd;
  /** On a page about several instances, the link to this one. */
  readonly subject?: ReactNode;
}

/** The failure after which an instance is down, with its remedy. */
export function EndNotice({ instance, end, subject }: EndNoticeProps): ReactNode {
  const { raised_limit: limit } = end;
  const url = appendQuery(path`/1.0/instances/${instance.name}`, { project: instance.project });
  const raise = (to: string): RemedyAction => ({
    label: `Raise the memory limit to ${spaced(to)}`,
    request: { method: 'PATCH', url, body: { config: { 'limits.memory': to } } },
  });
  return (
    <Notice tone="bad">
      <p>
        <strong>
          {subject && <>{subject}: </>}
          {end.summary}
        </strong>
        , <Time value={end.at} />. {withRestarts(end.message, end)}.
      </p>
      {end.advice !== undefined && <p>{end.advice}.</p>}
      <RemedyActions actions={limit === undefined ? [] : [raise(limit)]} />
    </Notice>
  );
}
