/** `/1.0/instances/{name}/exec`. Fields are in the order of the contract. */

/** Message on the control socket of an exec: `window-resize` or `signal`. */
export interface InstanceExecControl {
  command: string;
  args: Record<string, string>;
  signal: number;
}

/** `POST /1.0/instances/{name}/exec`. */
export interface InstanceExecPost {
  command: string[];
  'wait-for-websocket': boolean;
  interactive: boolean;
  environment: Record<string, string> | null;
  width: number;
  height: number;
  'record-output': boolean;
  user: number;
  group: number;
  /** Empty: the home of the user, or `/`. */
  cwd: string;
}
