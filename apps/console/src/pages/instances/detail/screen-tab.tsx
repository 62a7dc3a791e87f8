import RFB from '@novnc/novnc';
import { ClipboardPaste, Keyboard } from 'lucide-react';
import { type ReactNode, useEffect, useRef, useState } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { client } from '../../../api/client.js';
import { Button } from '../../../ui/button.js';
import { instanceUrl } from '../power.js';
import { type Connect, GuestConnection } from './guest-connection.js';
import { startSession } from './guest-session.js';
import { CTRL_ALT_DEL } from './keystrokes.js';
import { PasteText, press, SpecialKeys } from './screen-keys.js';
import { hasSessions, NotRunning, SessionFrame } from './session-frame.js';
import type { TabProps } from './tab.js';

/** The graphical console of a VM, by VNC. */
export const ScreenTab = ({ instance }: TabProps): ReactNode => (hasSessions(instance) ? <Screen instance={instance} /> : <NotRunning />);

function Screen({ instance }: { readonly instance: Instance }): ReactNode {
  const element = useRef<HTMLDivElement>(null);
  const [screen, setScreen] = useState<RFB>();
  const [panel, setPanel] = useState<'keys' | 'paste'>();
  const [connection] = useState(() => {
    const connect: Connect = async ({ force, signal, onConnected }) => {
      const { operation, control, openData } = await startSession(instanceUrl(instance, '/console'), { type: 'x-vnc', force }, signal);
      const opened = Object.assign(new RFB(element.current!, openData()), { scaleViewport: true, background: 'transparent' });
      opened.addEventListener('connect', () => {
        onConnected();
        setScreen(opened);
        // After a reconnection the user may be typing elsewhere.
        if (!document.activeElement?.matches('input, textarea')) opened.focus();
      });
      await new Promise((resolve) => opened.addEventListener('disconnect', resolve));
      setScreen((current) => (current === opened ? undefined : current));
      control.close(1000);
      await client.wait(operation, { signal });
    };
    return new GuestConnection(connect, instance);
  });
  useEffect(() => {
    connection.start();
    return () => connection.stop();
  }, [connection]);
  const toggle = (name: typeof panel) => ({
    disabled: screen === undefined,
    'aria-expanded': panel === name,
    onClick: () => setPanel(panel === name ? undefined : name),
  });
  const tools = (
    <>
      <span className="hint minor">Shift+Esc leaves the screen</span>
      <Button isSmall icon={ClipboardPaste} {...toggle('paste')}>
        Paste text
      </Button>
      <Button isSmall icon={Keyboard} {...toggle('keys')}>
        Special keys
      </Button>
      <Button isSmall disabled={screen === undefined} onClick={() => screen && (press(screen, CTRL_ALT_DEL), screen.focus())}>
        Ctrl+Alt+Del
      </Button>
    </>
  );
  return (
    <SessionFrame title="Screen" connection={connection} onReconnect={(force) => connection.start(force)} tools={tools}>
      {screen && panel === 'keys' && <SpecialKeys screen={screen} />}
      {screen && panel === 'paste' && <PasteText screen={screen} onTyped={() => (setPanel(undefined), screen.focus())} />}
      <div
        ref={element}
        className="screen-frame"
        tabIndex={0}
        role="application"
        aria-label={`Screen of ${instance.name}`}
        onFocus={(event) => event.target === element.current && screen?.focus()}
        onKeyDownCapture={(event) => {
          if (event.key !== 'Escape' || !event.shiftKey) return;
          event.stopPropagation();
          document.querySelector<HTMLElement>('.tabs [aria-current]')?.focus();
        }}
      />
    </SessionFrame>
  );
}
