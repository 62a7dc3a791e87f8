import { group } from '../../cli/command.js';
import { list } from './list.js';
import { disable, enable } from './setup.js';

export const protection = group({
  name: 'protection',
  short: 'Protect instances, and show what is protected',
  commands: [disable, enable, list],
});
