/** Where an instance or snapshot is sent: the receiving server's operation and the secrets of its websockets. */
export interface InstancePostTarget {
  certificate: string;
  operation?: string;
  secrets?: Record<string, string>;
}
