import { group } from '../../cli/command.js';
import { groups } from './group.js';
import { identities } from './identity.js';
import { roles } from './role.js';
import { tokens } from './token.js';
import { whoami } from './whoami.js';

export const auth = group({
  name: 'auth',
  short: 'Manage authorization groups, roles and API tokens',
  commands: [groups, identities, roles, tokens, whoami],
});
