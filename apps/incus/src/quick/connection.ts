import { QuickBuffer, textOf } from './bytes.js';
import { host } from './host.js';
import { type Deadline, forget, readable, writable } from './loop.js';

/** A connection to a unix socket, with what came and was not asked for yet. */
export class Connection {
  private bytes = new QuickBuffer(0);
  isEnded = false;
  deadline: Deadline | undefined;

  constructor(private readonly fd: number) {}

  /** Sends all bytes. While the socket's buffer is full, other connections are served. */
  async send(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const sent = host.send(this.fd, bytes.buffer as ArrayBuffer, bytes.byteOffset + at, bytes.length - at);
      at += sent;
      if (sent === 0) await writable(this.fd);
    }
  }

  /** Text before a mark; both are taken. */
  async until(mark: string): Promise<string> {
    for (let from = 0; ;) {
      const at = this.indexOf(mark, from);
      if (at >= 0) {
        const text = textOf(this.bytes.subarray(0, at));
        this.bytes = this.bytes.subarray(at + mark.length) as QuickBuffer;
        return text;
      }
      from = Math.max(0, this.bytes.length - mark.length);
      await this.need();
    }
  }

  private indexOf(mark: string, from: number): number {
    for (let at = this.bytes.indexOf(mark.charCodeAt(0), from); at >= 0; at = this.bytes.indexOf(mark.charCodeAt(0), at + 1))
      if (textOf(this.bytes.subarray(at, at + mark.length)) === mark) return at;
    return -1;
  }

  /** @throws Error when the connection ends before that */
  async take(length: number): Promise<QuickBuffer> {
    const parts: Uint8Array[] = [this.bytes];
    let have = this.bytes.length;
    while (have < length) {
      this.bytes = new QuickBuffer(0);
      await this.need();
      parts.push(this.bytes);
      have += this.bytes.length;
    }
    const whole = QuickBuffer.concat(parts);
    this.bytes = whole.subarray(length) as QuickBuffer;
    return whole.subarray(0, length) as QuickBuffer;
  }

  /** Everything up to the end of the connection. */
  async rest(): Promise<QuickBuffer> {
    while (await this.more());
    return this.take(this.bytes.length);
  }

  close(): void {
    forget(this.fd);
    host.close(this.fd);
  }

  private async need(): Promise<void> {
    if (!(await this.more())) throw Object.assign(new Error('The peer closed the connection'), { code: 'ECONNRESET' });
  }

  private async more(): Promise<boolean> {
    await readable(this.fd, this.deadline);
    const got = new QuickBuffer(host.receive(this.fd));
    this.isEnded = got.length === 0;
    if (!this.isEnded) this.bytes = this.bytes.length === 0 ? got : QuickBuffer.concat([this.bytes, got]);
    return !this.isEnded;
  }
}
