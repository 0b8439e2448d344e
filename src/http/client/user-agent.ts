/** For requests that name no other. Common firewall rules refuse a request without this header. */
export const USER_AGENT = 'dstack-node';
