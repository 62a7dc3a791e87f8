import { connect, type Socket } from 'node:net';

export const POSTGRES_PORT = 5432;
const PROTOCOL_3 = '\0\x03\0\0';
const CONNECT_MS = 500;
/** The type and the length of a message. */
const HEADER_BYTES = 5;
/** The number of columns, and the length of the first. */
const ROW_HEADER_BYTES = 6;

/** As much of PostgreSQL's protocol as simple queries without a password need. Every failure closes the connection. */
export class PostgresConnection {
  private readonly chunks: AsyncIterator<Buffer>;
  private received = Buffer.alloc(0);

  private constructor(
    private readonly socket: Socket,
    private readonly timeoutMs: number,
  ) {
    this.chunks = socket[Symbol.asyncIterator]();
  }

  /** @param timeoutMs For each answer. */
  static async open(host: string, timeoutMs: number): Promise<PostgresConnection> {
    const socket = connect({ host, port: POSTGRES_PORT, noDelay: true, timeout: CONNECT_MS });
    socket.once('timeout', () => socket.destroy(new Error('No connection in time')));
    socket.once('connect', () => socket.setTimeout(0));
    const connection = new PostgresConnection(socket, timeoutMs);
    await connection.exchange('', `${PROTOCOL_3}user\0app\0database\0postgres\0\0`);
    return connection;
  }

  /** Resolves when the statement is committed. @returns The rows, which must have one column. */
  query(statement: string): Promise<string[]> {
    return this.exchange('Q', `${statement}\0`);
  }

  close(): void {
    // After an orderly close, the kernel would keep sending a query that has timed out.
    if (this.socket.readyState === 'open') this.socket.resetAndDestroy();
    else this.socket.destroy();
  }

  private async exchange(type: string, text: string): Promise<string[]> {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(length.length + Buffer.byteLength(text));
    this.socket.write(Buffer.concat([Buffer.from(type), length, Buffer.from(text)]));
    const timer = setTimeout(() => this.close(), this.timeoutMs);
    try {
      return await this.rows();
    } catch (error) {
      this.socket.destroy();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  private async rows(): Promise<string[]> {
    const rows: string[] = [];
    for (;;) {
      const header = await this.read(HEADER_BYTES);
      const type = header.toString('latin1', 0, 1);
      const body = await this.read(header.readUInt32BE(1) - 4);
      if (type === 'Z') return rows;
      if (type === 'E') throw new Error(body.toString().replaceAll('\0', ' '));
      if (type === 'D') rows.push(body.toString('utf8', ROW_HEADER_BYTES));
    }
  }

  private async read(bytes: number): Promise<Buffer> {
    while (this.received.length < bytes) {
      const chunk = await this.chunks.next();
      if (chunk.done === true) throw new Error('PostgreSQL has closed the connection');
      this.received = Buffer.concat([this.received, chunk.value]);
    }
    const part = this.received.subarray(0, bytes);
    this.received = this.received.subarray(bytes);
    return part;
  }
}
