import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import '@xterm/xterm/css/xterm.css';
import { type ReactNode, useEffect, useMemo, useState } from 'react';
import { client } from '../../../api/client.js';
import { Segments } from '../../../ui/fields.js';
import { colourOf } from '../../../ui/theme.js';
import { instanceUrl, isRunning } from '../power.js';
import { type Connect, startSession, useGuestSession } from './guest-session.js';
import { SessionFrame } from './session-frame.js';
import type { TabProps } from './tab.js';

const LOGIN_SHELL = ['sh', '-c', 'if command -v bash >/dev/null 2>&1; then exec bash -l; else exec sh -l; fi'];
/** Output that waits to be drawn. A websocket cannot be paused, so beyond this a flood is dropped instead of freezing the page. */
const BACKLOG_BYTES_MAX = 16 * 1024 * 1024;

export function TerminalTab({ instance, may, isHidden }: TabProps & { readonly isHidden: boolean }): ReactNode {
  const kinds = [
    ...(may('instance', 'can_exec') ? [{ value: 'exec', label: 'Shell' }] : []),
    ...(may('instance', 'can_access_console') ? [{ value: 'console', label: 'Text console' }] : []),
  ];
  const [kind, setKind] = useState(kinds[0]?.value ?? 'exec');
  const [element, setElement] = useState<HTMLElement | null>(null);
  const terminal = useTerminal(element, isHidden);
  const url = instanceUrl(instance, `/${kind}`);
  const isWindows = /windows/i.test(instance.expanded_config?.['image.os'] ?? '');
  const connect = useMemo(() => {
    const shell = {
      command: isWindows ? ['powershell.exe'] : LOGIN_SHELL,
      interactive: true,
      'wait-for-websocket': true,
      environment: { TERM: 'xterm-256color' },
    };
    return terminal && connectTerminal(terminal, url, kind === 'exec' ? shell : { type: 'console' });
  }, [terminal, url, kind, isWindows]);
  const tools = (
    <>
      <span className="hint minor">Shift+Esc leaves the terminal</span>
      {kinds.length > 1 && <Segments label="Kind of terminal" options={kinds} value={kind} onChange={setKind} />}
    </>
  );
  return (
    <SessionFrame
      title="Terminal"
      runs={isRunning(instance) || instance.status === 'Frozen'}
      isHidden={isHidden}
      tools={tools}
      {...useGuestSession(connect)}
    >
      <div className="terminal-frame">
        <div ref={setElement} />
      </div>
    </SessionFrame>
  );
}

function useTerminal(element: HTMLElement | null, isHidden: boolean): Terminal | undefined {
  const [terminal, setTerminal] = useState<Terminal>();
  useEffect(() => {
    if (element === null) return undefined;
    const fontFamily = colourOf('--mono');
    const theme = { background: '#111113', foreground: '#e4e4e7', cursor: '#fb923c', selectionBackground: '#52525b' };
    const created = new Terminal({
      fontFamily,
      fontSize: 13,
      lineHeight: 1.15,
      scrollback: 10_000,
      cursorBlink: true,
      minimumContrastRatio: 4.5,
      theme,
    });
    const fit = new FitAddon();
    const observer = new ResizeObserver(() => element.clientWidth > 0 && fit.fit());
    let isDisposed = false;
    created.loadAddon(fit);
    created.attachCustomKeyEventHandler((event) => {
      // The terminal takes Tab, so the keyboard needs another way out.
      if (event.key !== 'Escape' || !event.shiftKey) return true;
      document.querySelector<HTMLElement>('.tabs [aria-current]')?.focus();
      return false;
    });
    const open = (): void => {
      if (isDisposed) return;
      created.open(element);
      fit.fit();
      observer.observe(element);
      setTerminal(created);
    };
    // xterm.js measures its cells once, so the font comes first.
    document.fonts.load(`13px ${fontFamily}`).then(open, open);
    return () => {
      isDisposed = true;
      setTerminal(undefined);
      observer.disconnect();
      created.dispose();
    };
  }, [element]);
  useEffect(() => void (isHidden || terminal?.focus()), [terminal, isHidden]);
  return terminal;
}

const connectTerminal =
  (terminal: Terminal, url: string, body: object): Connect =>
  async ({ force, signal, onConnected }) => {
    const { operation, control, openData } = await startSession(
      url,
      { ...body, ...(force && { force }), width: terminal.cols, height: terminal.rows },
      signal,
    );
    const data = openData();
    terminal.reset();
    let backlog = 0;
    data.addEventListener('message', ({ data: chunk }) => {
      // An empty text message says that the output has ended.
      if (!(chunk instanceof ArrayBuffer)) return data.close(1000);
      if (backlog > BACKLOG_BYTES_MAX) return;
      backlog += chunk.byteLength;
      terminal.write(new Uint8Array(chunk), () => (backlog -= chunk.byteLength));
    });
    const send = (socket: WebSocket, message: string | Uint8Array<ArrayBuffer>): void =>
      void (socket.readyState === WebSocket.OPEN && socket.send(message));
    const resize = (): void =>
      send(control, JSON.stringify({ command: 'window-resize', args: { width: String(terminal.cols), height: String(terminal.rows) } }));
    const listeners = [
      terminal.onData((text) => send(data, new TextEncoder().encode(text))),
      terminal.onBinary((text) =>
        send(
          data,
          Uint8Array.from(text, (char) => char.charCodeAt(0)),
        ),
      ),
      terminal.onResize(resize),
    ];
    data.addEventListener('open', () => {
      onConnected();
      terminal.focus();
    });
    await new Promise((resolve) => data.addEventListener('close', resolve));
    for (const listener of listeners) listener.dispose();
    control.close(1000);
    // The operation knows why a shell could not start.
    await client.wait(operation, { signal });
  };
