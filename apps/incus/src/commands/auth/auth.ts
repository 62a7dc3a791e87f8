import { group } from '../../cli/command.js';
import { groups } from './group.js';
import { identities } from './identity.js';
import { loginLink } from './login-link.js';
import { logins } from './login.js';
import { passkeys } from './passkey.js';
import { roles } from './role.js';
import { tokens } from './token.js';
import { whoami } from './whoami.js';
import { clientToken } from './client-token.js';
import { recoveryCodes } from './recovery-codes.js';

export const auth = group({
  name: 'auth',
  short: 'Manage authorization groups, roles, logins and API tokens',
  commands: [clientToken, groups, identities, logins, loginLink, passkeys, recoveryCodes, roles, tokens, whoami],
});
