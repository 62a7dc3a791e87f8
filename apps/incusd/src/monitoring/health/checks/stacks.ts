import { link } from '../../../core/access/caller.js';
import { type Check, incus, named, type Notes } from './check.js';

export const interruptedStacks: Check = ({ stacks }) =>
  (stacks?.interrupted ?? []).map(({ project, name }) => ({
    x_code: 'stack-interrupted',
    severity: 'warning',
    entity_url: link(project, 'x-stacks', name),
    message: `An update, a rollback or a move of stack ${named(name, project)} was interrupted`,
    advice: 'If the server does not recover it, roll it back, move it again, or apply its file again to keep the present data',
    commands: [incus('stack list', [], { project }), incus('stack rollback', [name], { project })],
  }));

export const partlyStoppedStacks: Notes = ({ stacks }) =>
  (stacks?.partlyStopped ?? []).map(({ project, name }) => ({
    x_code: 'stack-degraded',
    entity_url: link(project, 'x-stacks', name),
    message: `Some services of stack ${named(name, project)} are stopped`,
    advice: 'Start them, unless you want it so',
    commands: [incus('stack start', [name], { project })],
  }));
