import { Agent, request as httpRequest } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { exchange, exchangeUpgrade } from './http-exchange.js';
import type { Transport, TransportRequest, Upgraded } from './transport.js';
import { connectFailure } from './unix-failure.js';

export { defaultUnixAddress, type UnixAddress, whyNoSocket } from './unix-address.js';

export class UnixTransport implements Transport {
  readonly baseUrl = 'http://unix.socket';
  readonly serverCertificate = '';
  private readonly agent = new Agent({ keepAlive: true });

  /**
   * No server name, and not by default: for that Node would see whether the host is an address, with an expression whose
   * compilation takes a tenth of a short command's time.
   */
  private readonly place: { readonly socketPath: string; readonly host: string; readonly servername: string };

  constructor(readonly socketPath: string) {
    this.place = { socketPath, host: 'unix.socket', servername: '' };
  }

  async request(request: TransportRequest): Promise<IncomingMessage> {
    try {
      return await exchange(httpRequest, request, { ...this.place, agent: this.agent });
    } catch (error) {
      throw connectFailure(error, this.socketPath);
    }
  }

  async upgrade(request: TransportRequest): Promise<Upgraded | IncomingMessage> {
    try {
      return await exchangeUpgrade(httpRequest, request, this.place);
    } catch (error) {
      throw connectFailure(error, this.socketPath);
    }
  }

  close(): void {
    this.agent.destroy();
  }
}
