//! The HTTP and HTTPS reverse proxy of the ingress.
