// Trusts the name in the cookie `user`, without a password. Replace this file with your own sign-in.
export async function currentUser(request: Request) {
  return request.headers.get("cookie")?.match(/(?:^|; )user=([^;]+)/)?.[1]
}
