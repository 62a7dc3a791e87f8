import { type ReactNode, useEffect, useState } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { useSearchParameter } from '../../../api/location.js';
import { Segments } from '../../../ui/fields.js';
import { GuestTerminal, type TerminalKind } from './guest-terminal.js';
import { hasSessions, NotRunning, SessionFrame } from './session-frame.js';
import type { TabProps } from './tab.js';

export function TerminalTab({ instance, may }: TabProps): ReactNode {
  const kinds = [
    ...(may('instance', 'can_exec') ? [{ value: 'exec', label: 'Shell' } as const] : []),
    ...(may('instance', 'can_access_console') ? [{ value: 'console', label: 'Text console' } as const] : []),
  ];
  const [asked, setKind] = useSearchParameter('kind');
  const kind = (kinds.find(({ value }) => value === asked) ?? kinds[0])?.value ?? 'exec';
  useEffect(() => void (instance.status === 'Stopped' && GuestTerminal.closeShell(instance)), [instance]);
  const tools = (
    <>
      <span className="hint minor">Shift+Esc leaves the terminal</span>
      {kinds.length > 1 && <Segments label="Kind of terminal" options={kinds} value={kind} onChange={setKind} />}
    </>
  );
  return hasSessions(instance) ? <Shown instance={instance} kind={kind} tools={tools} /> : <NotRunning />;
}

function Shown({
  instance,
  kind,
  tools,
}: {
  readonly instance: Instance;
  readonly kind: TerminalKind;
  readonly tools: ReactNode;
}): ReactNode {
  const [frame, setFrame] = useState<HTMLElement | null>(null);
  const [terminal, setTerminal] = useState<GuestTerminal>();
  // The page starts afresh for a different instance.
  const [first] = useState(instance);
  useEffect(() => setTerminal(GuestTerminal.of(first, kind)), [first, kind]);
  useEffect(() => (frame === null ? undefined : terminal?.showIn(frame)), [frame, terminal]);
  if (terminal === undefined) return null;
  const reconnect = (force: boolean): void =>
    terminal.isClosed ? setTerminal(GuestTerminal.of(instance, kind)) : terminal.connection.start(force);
  return (
    <SessionFrame title="Terminal" connection={terminal.connection} onReconnect={reconnect} tools={tools}>
      <div ref={setFrame} className="terminal-frame" />
    </SessionFrame>
  );
}
