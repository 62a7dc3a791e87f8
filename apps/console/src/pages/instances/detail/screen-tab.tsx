import RFB from '@novnc/novnc';
import { Keyboard } from 'lucide-react';
import { type ReactNode, useMemo, useRef, useState } from 'react';
import { client } from '../../../api/client.js';
import { Button } from '../../../ui/button.js';
import { instanceUrl, isRunning } from '../power.js';
import { type Connect, startSession, useGuestSession } from './guest-session.js';
import { SessionFrame } from './session-frame.js';
import type { TabProps } from './tab.js';

/** The graphical console of a VM, by VNC. */
export function ScreenTab({ instance }: TabProps): ReactNode {
  const [element, setElement] = useState<HTMLElement | null>(null);
  const screen = useRef<RFB>(undefined);
  const url = instanceUrl(instance, '/console');
  const connect = useMemo((): Connect | undefined => {
    if (element === null) return undefined;
    return async ({ force, signal, onConnected }) => {
      const { operation, control, openData } = await startSession(url, { type: 'x-vnc', force }, signal);
      const connection = Object.assign(new RFB(element, openData()), { scaleViewport: true, background: 'transparent' });
      screen.current = connection;
      connection.addEventListener('connect', () => {
        onConnected();
        connection.focus();
      });
      await new Promise((resolve) => connection.addEventListener('disconnect', resolve));
      control.close(1000);
      await client.wait(operation, { signal });
    };
  }, [element, url]);
  const session = useGuestSession(connect);
  const tools = (
    <>
      <span className="hint minor">Shift+Esc leaves the screen</span>
      <Button isSmall icon={Keyboard} disabled={session.state.phase !== 'connected'} onClick={() => screen.current?.sendCtrlAltDel()}>
        Ctrl+Alt+Del
      </Button>
    </>
  );
  return (
    <SessionFrame title="Screen" runs={isRunning(instance) || instance.status === 'Frozen'} tools={tools} {...session}>
      <div
        ref={setElement}
        className="screen-frame"
        tabIndex={0}
        role="application"
        aria-label={`Screen of ${instance.name}`}
        onFocus={(event) => event.target === element && screen.current?.focus()}
        onKeyDownCapture={(event) => {
          if (event.key !== 'Escape' || !event.shiftKey) return;
          event.stopPropagation();
          document.querySelector<HTMLElement>('.tabs [aria-current]')?.focus();
        }}
      />
    </SessionFrame>
  );
}
