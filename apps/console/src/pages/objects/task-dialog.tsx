import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import type { TaskPlan } from '@incus/api/server/task.js';
import { appendQuery } from '@incus/client/calls.js';
import { request } from '../../api/requests.js';
import { TypedDialog, type TypedDialogProps } from '../../ui/dialog.js';
import { Loading, Notice, Problem } from '../../ui/notice.js';

/** The command line shows them all. */
const STEPS_SHOWN = 50;

interface TaskDialogProps extends Omit<TypedDialogProps, 'onSubmit' | 'isIncomplete' | 'isWide'> {
  readonly url: string;
  /** The member that it runs on. */
  readonly target?: string;
  /** Undefined: the form is incomplete. */
  readonly body: object | undefined;
  /** What `onDone` does, as a line of the plan. */
  readonly lastStep?: string;
  readonly onDone: () => unknown;
}

/** Shows the plan of a whole task, and carries it out. */
export function TaskDialog({ url, target, body, lastStep, onDone, children, ...form }: TaskDialogProps): ReactNode {
  const plan = useQuery({
    queryKey: ['plans', url, target, body],
    queryFn: () => request<TaskPlan>('POST', appendQuery(`${url}/x-plan`, { target }), body),
    enabled: body !== undefined,
    gcTime: 0,
  });
  return (
    <TypedDialog
      {...form}
      isWide
      isIncomplete={plan.data?.obstacles.length !== 0}
      onSubmit={async (onProgress) => {
        await request('POST', appendQuery(url, { target }), body, { onProgress });
        await onDone();
      }}
    >
      {children}
      {plan.isLoading && <Loading />}
      <Problem error={plan.error} />
      {plan.data && <Plan {...plan.data} steps={lastStep === undefined ? plan.data.steps : [...plan.data.steps, lastStep]} />}
    </TypedDialog>
  );
}

function Plan({ steps, notes, obstacles }: TaskPlan): ReactNode {
  if (obstacles.length > 0) return <Lines label="Obstacles" heading="Settle this first:" lines={obstacles} className="losses" />;
  if (steps.length === 0) return <Notice>There is nothing to move.</Notice>;
  return (
    <>
      <Lines label="Plan" heading="The server will:" lines={steps} className="losses harmless" />
      {notes.map((note) => (
        <Notice key={note} tone="warning">
          {note}.
        </Notice>
      ))}
    </>
  );
}

interface LinesProps {
  readonly label: string;
  readonly heading: string;
  readonly lines: readonly string[];
  readonly className: string;
}

function Lines({ label, heading, lines, className }: LinesProps): ReactNode {
  return (
    <div className={className} role="group" aria-label={label}>
      <p>{heading}</p>
      <ul>
        {lines.slice(0, STEPS_SHOWN).map((line, index) => (
          <li key={index}>{line}</li>
        ))}
        {lines.length > STEPS_SHOWN && <li>and {lines.length - STEPS_SHOWN} more</li>}
      </ul>
    </div>
  );
}
