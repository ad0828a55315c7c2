"""Who a caller is: certificates, identities and roles."""
