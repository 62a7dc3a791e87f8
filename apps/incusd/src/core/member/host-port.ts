import type { ListeningSocket } from '@incus/drivers/host/network/listening-sockets.js';

/** A port that a program of a member has bound. */
export interface HostPort extends ListeningSocket {
  /** It is the DNS server of a managed network. */
  readonly isOwnDns: boolean;
  /** It blocks a proxy that listens beside those DNS servers. */
  readonly blocksDnsProxy: boolean;
}
