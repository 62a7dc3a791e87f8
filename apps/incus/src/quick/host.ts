/** What `native/quick.c` offers: system calls. They throw errors with `code`, as Node's do. */
export interface Host {
  readonly args: readonly string[];
  readonly env: Record<string, string | undefined>;
  readonly uid: number;
  /** Lets Node run the command. Returns only if the command has begun: after the first `connect` or `write`. */
  handOver(): void;
  exit(code: number): never;
  readFile(path: string): ArrayBuffer;
  mode(path: string, follow: boolean): number;
  access(path: string, mode: number): void;
  /** All of it, however long it takes. */
  write(fd: number, bytes: ArrayBuffer, offset: number, length: number): void;
  /** As much as goes without waiting. @returns how much that was */
  send(fd: number, bytes: ArrayBuffer, offset: number, length: number): number;
  open(path: string, flags: number): number;
  connect(path: string): number;
  /** Empty at the end. */
  receive(fd: number): ArrayBuffer;
  close(fd: number): void;
  /** Those that can be read, or written where `~fd` is given. @param ms -1 waits for ever */
  poll(fds: readonly number[], ms: number): number[];
  /** Whether standard input has nothing more. Reads nothing. */
  inputEnded(): boolean;
  catchSignal(number: number, isCaught: boolean): void;
  /** Signals that came since the last call, as bits. */
  caught(): number;
  now(): number;
  terminal(fd: number): [columns: number, rows: number] | undefined;
  encode(text: string): ArrayBuffer;
  decode(bytes: ArrayBuffer, offset: number, length: number): string;
}

declare global {
  var host: Host;
}

export const { host } = globalThis;

/** Lets Node run the command. Once the command has begun, a call is a bug: `runtime-choice.ts` should have chosen Node. */
export function needNode(what: string): never {
  const isForbidden = host.env['INCUS_QUICK'] === 'only';
  if (!isForbidden) host.handOver();
  const text = isForbidden
    ? `This command needs Node for ${what}, and INCUS_QUICK is "only"`
    : `incus-quick does not support ${what}. The command may have taken effect. Please report this bug`;
  // No exception: a caller could take it for an error of the server.
  const bytes = host.encode(`Error: ${text}\n`);
  host.write(2, bytes, 0, bytes.byteLength);
  return host.exit(1);
}
