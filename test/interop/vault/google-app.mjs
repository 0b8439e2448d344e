// For each line of input, gets an access token with Google's application default credentials.
import { createInterface } from 'node:readline';
import { GoogleAuth } from 'google-auth-library';

const auth = new GoogleAuth({ scopes: 'https://www.googleapis.com/auth/cloud-platform' });
for await (const _ of createInterface(process.stdin))
  process.stdout.write(`${await auth.getAccessToken().catch(({ message }) => message)}\n`);
