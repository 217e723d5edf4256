module palaver/tunnel

go 1.22
