//! Certificates of the ingress, from ACME, a secret or a private CA.
