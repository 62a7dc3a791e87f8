import { Maximize, PowerOff } from 'lucide-react';
import { type ReactNode, useRef } from 'react';
import { messageOf } from '../../../text/format.js';
import { Button } from '../../../ui/button.js';
import { Empty, Notice } from '../../../ui/notice.js';
import { Status } from '../../../ui/values.js';
import type { SessionState } from './guest-session.js';

interface SessionFrameProps {
  readonly title: string;
  readonly runs: boolean;
  readonly isHidden?: boolean;
  readonly state: SessionState;
  readonly reconnect: (force: boolean) => void;
  readonly tools: ReactNode;
  readonly children: ReactNode;
}

const STATUSES = { connecting: ['Connecting', 'warning'], connected: ['Connected', 'good'], ended: ['Disconnected', 'neutral'] } as const;

/** The frame of a terminal or a screen: its state, its tools, and the way back in after an end. */
export function SessionFrame({ title, runs, isHidden, state, reconnect, tools, children }: SessionFrameProps): ReactNode {
  const frame = useRef<HTMLElement>(null);
  const [status, tone] = STATUSES[state.phase];
  const problem = state.phase === 'ended' && state.error !== undefined ? messageOf(state.error) : undefined;
  const isTaken = problem !== undefined && /already (connected|in use)|force/i.test(problem);
  const again = (
    <Button isSmall onClick={() => reconnect(isTaken)}>
      {isTaken ? 'Take it over' : 'Connect again'}
    </Button>
  );
  return (
    <section ref={frame} className="card session" aria-label={title} hidden={isHidden}>
      {runs ? (
        <>
          <div className="card-head">
            <span role="status">
              <Status status={status} tone={tone} />
            </span>
            <div className="row">
              {tools}
              <Button
                isSmall
                icon={Maximize}
                aria-label="Full screen"
                onClick={() => void (document.fullscreenElement ? document.exitFullscreen() : frame.current?.requestFullscreen())}
              />
            </div>
          </div>
          {state.phase === 'ended' && (
            <Notice tone={problem ? 'bad' : 'info'} action={again}>
              {problem ?? 'The session has ended.'}
            </Notice>
          )}
          {children}
        </>
      ) : (
        <Empty icon={PowerOff} title="The instance is not running">
          This page connects when it starts.
        </Empty>
      )}
    </section>
  );
}
