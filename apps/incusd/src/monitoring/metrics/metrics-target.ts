import { joinHostPort, splitHostPort } from '@incus/base/host-port.js';
import { WILDCARDS } from '../../server/https-listener.js';

const isLoopback = (host: string): boolean => host === 'localhost' || host === '::1' || host.startsWith('127.');

/**
 * Where Prometheus reaches the metrics of a member.
 * @param member Its address in the cluster, which serves metrics too. @param listener Its listener for metrics, if it has one.
 */
export function metricsTarget(member: string, listener: string | undefined): string {
  if (listener === undefined) return member;
  const [{ host: memberHost }, { host, port }] = [splitHostPort(member), splitHostPort(listener)];
  if (WILDCARDS.has(host)) return joinHostPort(memberHost, Number(port));
  // Each member's loopback address would lead Prometheus to its own host.
  return isLoopback(host) && !isLoopback(memberHost) ? member : listener;
}
