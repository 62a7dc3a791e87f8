/** `/1.0/operations`: work that outlives its request. Fields are in the order of the contract. */

/** `GET /1.0/operations/{id}`. */
export interface Operation {
  /** UUID. */
  id: string;
  /** task, websocket or token. */
  class: string;
  description: string;
  created_at: string;
  updated_at: string;
  status: string;
  status_code: number;
  /** Lists of URLs by kind of resource; null when the operation touches none. */
  resources: Record<string, string[]> | null;
  metadata: Record<string, unknown> | null;
  may_cancel: boolean;
  err: string;
  /** Member name; `none` when not clustered. */
  location: string;
}
