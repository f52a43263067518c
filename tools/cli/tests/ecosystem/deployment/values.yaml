# The values of the tests. Few groups and a short delay keep them fast.
image:
  repository: registry.example/starcite
settings:
  STARCITE_AUTH_MODE: none
  STARCITE_NUM_GROUPS: 12
secrets:
  SECRET_KEY_BASE: only-these-pods-know-this-secret
endpointDelaySeconds: 2
