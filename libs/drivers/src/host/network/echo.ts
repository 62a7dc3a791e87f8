import { runOk } from '../programs/process.js';

export interface Echo {
  readonly address: string;
  /** Of the whole IP packet, which is not fragmented. At least 60. */
  readonly bytes: number;
}

/** Pings all at once, repeatedly, until each has answered or the time is up. @returns Those that have answered. */
export async function answeredEchoes(sidecarPath: string, echoes: readonly Echo[], ms: number): Promise<ReadonlySet<Echo>> {
  if (echoes.length === 0) return new Set();
  const args = echoes.flatMap(({ address, bytes }) => [address, `${bytes}`]);
  const output = await runOk([sidecarPath, 'echo', `${ms}`, ...args], { env: {}, timeoutMs: ms + 10_000 });
  const positions = new Set(output.split('\n'));
  return new Set(echoes.filter((_, at) => positions.has(`${at}`)));
}
