import { Maximize, PowerOff } from 'lucide-react';
import { type ReactNode, useRef } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { useCell } from '../../../api/cell.js';
import { messageOf } from '../../../text/format.js';
import { Button } from '../../../ui/button.js';
import { Empty, Notice } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { Status } from '../../../ui/values.js';
import { isRunning } from '../power.js';
import { type GuestConnection, isTaken } from './guest-connection.js';

interface SessionFrameProps {
  readonly title: string;
  readonly connection: GuestConnection;
  readonly onReconnect: (force: boolean) => void;
  readonly tools: ReactNode;
  readonly children: ReactNode;
}

const STATUSES = {
  connecting: ['Connecting', 'warning'],
  reconnecting: ['Reconnecting', 'warning'],
  connected: ['Connected', 'good'],
  ended: ['Disconnected', 'neutral'],
} as const;

export const hasSessions = (instance: Instance): boolean => isRunning(instance) || instance.status === 'Frozen';

export const NotRunning = (): ReactNode => (
  <Card>
    <Empty icon={PowerOff} title="The instance is not running">
      This page connects when it starts.
    </Empty>
  </Card>
);

/** The frame of a terminal or a screen: its state, its tools, and the way back in after an end. */
export function SessionFrame({ title, connection, onReconnect, tools, children }: SessionFrameProps): ReactNode {
  const frame = useRef<HTMLElement>(null);
  const state = useCell(connection.state);
  const [status, tone] = STATUSES[state.phase];
  const error = state.phase === 'ended' ? state.error : undefined;
  const again = (
    <Button isSmall onClick={() => onReconnect(isTaken(error))}>
      {isTaken(error) ? 'Take it over' : 'Connect again'}
    </Button>
  );
  return (
    <section ref={frame} className="card session" aria-label={title}>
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
        <Notice tone={error === undefined ? 'info' : 'bad'} action={again}>
          {error === undefined ? 'The session has ended.' : messageOf(error)}
        </Notice>
      )}
      {children}
    </section>
  );
}
