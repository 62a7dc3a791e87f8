import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import '@xterm/xterm/css/xterm.css';
import type { Instance } from '@incus/api/instances/instance.js';
import { appendQuery } from '@incus/client/calls.js';
import type { Cell } from '../../../api/cell.js';
import { client } from '../../../api/client.js';
import { type OpenTerminal, terminals } from '../../../tray/terminals.js';
import { colourOf } from '../../../ui/theme.js';
import { instancePage, instanceUrl } from '../power.js';
import { type Connect, GuestConnection, type SessionState } from './guest-connection.js';
import { startSession } from './guest-session.js';

export type TerminalKind = 'exec' | 'console';

const LOGIN_SHELL = ['sh', '-c', 'if command -v bash >/dev/null 2>&1; then exec bash -l; else exec sh -l; fi'];
/** Output that waits to be drawn. A websocket cannot be paused, so beyond this a flood is dropped instead of freezing the page. */
const BACKLOG_BYTES_MAX = 16 * 1024 * 1024;
const THEME = { background: '#111113', foreground: '#e4e4e7', cursor: '#fb923c', selectionBackground: '#52525b' };

const linkOf = (instance: Instance, kind: TerminalKind): string =>
  appendQuery(instancePage(instance, 'terminal'), { kind: kind === 'exec' ? undefined : kind });

/** A shell or text console with its output. It lives in the tray, and a page only shows it. */
export class GuestTerminal implements OpenTerminal {
  readonly title: string;
  readonly link: string;
  readonly state: Cell<SessionState>;
  readonly connection: GuestConnection;
  private readonly createdAt: string;
  private readonly element = document.createElement('div');
  private readonly fontFamily = colourOf('--mono');
  private readonly terminal = new Terminal({
    fontFamily: this.fontFamily,
    fontSize: 13,
    lineHeight: 1.15,
    scrollback: 10_000,
    cursorBlink: true,
    minimumContrastRatio: 4.5,
    theme: THEME,
  });
  private readonly fit = new FitAddon();
  private readonly observer = new ResizeObserver(() => this.element.clientWidth > 0 && this.fit.fit());

  /** The open terminal of this kind, or a new one. */
  static of(instance: Instance, kind: TerminalKind): GuestTerminal {
    const open = terminals.get().find(({ link }) => link === linkOf(instance, kind));
    if (open instanceof GuestTerminal && open.createdAt === instance.created_at) return open;
    // That of an earlier instance of this name. If it was renamed, it was stopped, so the session has ended.
    open?.close();
    const created = new GuestTerminal(instance, kind);
    terminals.set([...terminals.get(), created]);
    return created;
  }

  /** The shell of a stopped instance has ended, and the next start gets a new one. */
  static closeShell(instance: Instance): void {
    terminals
      .get()
      .find(({ link }) => link === linkOf(instance, 'exec'))
      ?.close();
  }

  private constructor(instance: Instance, kind: TerminalKind) {
    const name = instance.project === 'default' ? instance.name : `${instance.project}/${instance.name}`;
    this.title = `${kind === 'exec' ? 'Shell on' : 'Text console of'} ${name}`;
    this.link = linkOf(instance, kind);
    this.createdAt = instance.created_at;
    const connect = connectTerminal(
      this.terminal,
      instanceUrl(instance, `/${kind}`),
      kind === 'exec' ? shellOf(instance) : { type: 'console' },
    );
    // A new shell would hide that the commands of the last one have ended.
    this.connection = new GuestConnection(connect, kind === 'console' ? instance : undefined);
    this.state = this.connection.state;
    this.terminal.loadAddon(this.fit);
    this.terminal.attachCustomKeyEventHandler((event) => {
      // The terminal takes Tab, so the keyboard needs another way out.
      if (event.key !== 'Escape' || !event.shiftKey) return true;
      document.querySelector<HTMLElement>('.tabs [aria-current]')?.focus();
      return false;
    });
  }

  get isClosed(): boolean {
    return !terminals.get().includes(this);
  }

  /** Shows it, and connects the first time. @returns A function that takes it out of the page again. */
  showIn(frame: HTMLElement): () => void {
    frame.append(this.element);
    const show = (): void => {
      if (this.isClosed || !this.element.isConnected) return;
      if (this.terminal.element === undefined) this.open();
      this.terminal.focus();
    };
    // xterm.js measures its cells once, so the font comes first.
    document.fonts.load(`13px ${this.fontFamily}`).then(show, show);
    return () => {
      this.element.remove();
      if (this.terminal.element === undefined || this.state.get().phase === 'ended') this.close();
    };
  }

  close(): void {
    if (this.isClosed) return;
    terminals.set(terminals.get().filter((other) => other !== this));
    this.connection.stop();
    this.observer.disconnect();
    this.terminal.dispose();
  }

  private open(): void {
    this.terminal.open(this.element);
    this.fit.fit();
    this.observer.observe(this.element);
    this.connection.start();
  }
}

const shellOf = ({ expanded_config: config }: Instance): object => ({
  command: /windows/i.test(config?.['image.os'] ?? '') ? ['powershell.exe'] : LOGIN_SHELL,
  interactive: true,
  'wait-for-websocket': true,
  environment: { TERM: 'xterm-256color' },
});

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
