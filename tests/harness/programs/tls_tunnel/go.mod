module palaver/tunnel

go 1.27
