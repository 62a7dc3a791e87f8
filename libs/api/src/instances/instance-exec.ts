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
  /** Replaces `user` and `group` in an application container. Extension `x_stack_commands`. */
  x_application?: ApplicationExec | null;
}

/** Runs a command as Docker does. */
export interface ApplicationExec {
  /** `USER[:GROUP]`, as names or IDs. Empty: the user of the container's own command. */
  user: string;
  /** The image's `ENTRYPOINT` gets the command as its arguments, or the image's `CMD` if the command is empty. */
  entrypoint: boolean;
}
